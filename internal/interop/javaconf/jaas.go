package javaconf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// A JAAS file has the form: Section { LoginModule required name="value"; };
//
// jaasWords splits it into tokens, and parseJAAS writes each login module back as one line in the form of
// sasl.jaas.config, which Options reads. A fault costs as little as possible: one option for an unset
// property, one section for a syntax error inside it, and the rest of the file if a section cannot be
// delimited.

// JAASProperty is the system property that names a JAAS file.
const JAASProperty = "java.security.auth.login.config"

const jaasComment = `(?s:/\*.*?(?:\*/|$))|//.*`

var (
	// jaasOption matches a comment, or an option of a login module such as user_alice="secret".
	jaasOption = lazyregexp.New(jaasComment + `|("[^"=]+"|[^=\s;"']+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s;"']+))`)
	jaasToken  = lazyregexp.New(jaasComment + `|"(?:[^"\\\n]|\\.)*("?)|'[^'\n]*('?)|[^\s{};="'/]+|\S`) // the groups are closing quotes
	jaasEscape = lazyregexp.New(`\\(?:[0-3][0-7]{2}|[0-7]{1,2}|.)`)
	jaasFlag   = lazyregexp.New(`^(?i:required|requisite|sufficient|optional)$`)
	variable   = lazyregexp.New(`\$\{[^}]*\}`)
)

// Options returns the options in a value of sasl.jaas.config. balanced is false if a quote belongs
// to no option, which may have cut a password short.
func Options(modules string) (options map[string]string, balanced bool) {
	options = map[string]string{}
	for _, m := range jaasOption.FindAllStringSubmatch(modules, -1) {
		// m[1] is the name, and is empty for a comment. The value is in double quotes (m[2]), in single
		// quotes (m[3]) or bare (m[4]).
		if m[1] != "" {
			options[strings.Trim(m[1], `"`)] = jaasEscape.ReplaceAllStringFunc(m[2], unescapeJAAS) + m[3] + m[4]
		}
	}
	return options, !strings.ContainsAny(jaasOption.ReplaceAllString(modules, ""), `"'`)
}

// unescapeJAAS resolves one escape sequence as java.io.StreamTokenizer does.
func unescapeJAAS(escape string) string {
	if n, err := strconv.ParseUint(escape[1:], 8, 8); err == nil {
		return string(rune(n))
	}
	if i := strings.Index("abfnrtv", escape[1:]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1]
	}
	return escape[1:]
}

// JAAS maps each section of a JAAS file to its login modules, in the form of sasl.jaas.config.
type JAAS map[string][]string

// loginModules maps SASL mechanisms to the class names of their login modules.
var loginModules = map[string]string{
	"PLAIN": "PlainLoginModule", "SCRAM-SHA-256": "ScramLoginModule", "SCRAM-SHA-512": "ScramLoginModule",
	"OAUTHBEARER": "OAuthBearerLoginModule", "GSSAPI": "Krb5LoginModule",
}

// Module returns the login modules that a section has for a SASL mechanism, or "". They are in
// reverse order, so that for Options the first wins, as in Kafka.
func (j JAAS) Module(section, mechanism string) string {
	var modules strings.Builder
	for _, module := range slices.Backward(j[section]) {
		class, _, _ := strings.Cut(module, " ")
		if serves(class, mechanism) {
			modules.WriteString(module)
		}
	}
	return modules.String()
}

func serves(class, mechanism string) bool {
	return strings.HasSuffix("."+class, "."+loginModules[mechanism])
}

// JAASFault is a part of a JAAS file that cannot be read. One file often serves several programs, so
// it is an error only for those that use the part.
type JAASFault struct {
	// Section is empty if any section may be affected. Class and Option are set if only that option of
	// a login module is.
	Section, Class, Option string
	Err                    error
}

// MayConcern reports whether the fault may be in the login module of a SASL mechanism.
func (f JAASFault) MayConcern(mechanism string) bool {
	return f.Class == "" || serves(f.Class, mechanism)
}

// maxJAASMiB is enough for 100,000 users.
const maxJAASMiB = 8

// ReadJAAS reads a JAAS file from a path or file: URL, and replaces ${name} with system properties.
// The result lacks the parts that have faults.
func ReadJAAS(location string, system map[string]string) (JAAS, []JAASFault) {
	path := strings.TrimPrefix(strings.TrimPrefix(location, "="), "file:")
	text, err := textfile.ReadLimited(path, maxJAASMiB, textfile.DecodeUnchecked)
	if err != nil {
		return nil, []JAASFault{{Err: fmt.Errorf("cannot read the JAAS file: %w", err)}}
	}
	j, faults := parseJAAS(text, system)
	for i := range faults {
		faults[i].Err = fmt.Errorf("JAAS file %s: %w", path, faults[i].Err)
	}
	return j, faults
}

// ReadJAASFor is ReadJAAS for a caller that uses one section.
func ReadJAASFor(section, location string, system map[string]string) (JAAS, error) {
	j, faults := ReadJAAS(location, system)
	for _, f := range faults {
		if f.Section == "" || f.Section == section {
			return nil, f.Err
		}
	}
	return j, nil
}

// jaasWord is a token other than a comment.
type jaasWord struct {
	text     string
	line     int
	unclosed bool // it lacks its closing quote
}

func (w jaasWord) isPunctuation() bool { return len(w.text) == 1 && strings.Contains("{};=", w.text) }

func (w jaasWord) isValue() bool { return !w.unclosed && !w.isPunctuation() }

// isClass reports whether w can name a login module.
func (w jaasWord) isClass() bool { return w.isValue() && utf8.ValidString(w.text) }

// unexpected never quotes a value, which may be a password.
func (w jaasWord) unexpected() error {
	if !utf8.ValidString(w.text) {
		return textfile.NotUTF8(w.line)
	}
	what := "text"
	if !w.isValue() {
		what = w.text[:1]
	}
	return fmt.Errorf(`line %d: unexpected %s: the syntax is Section { LoginModule required name="value"; };`, w.line, what)
}

func jaasWords(text string) (words []jaasWord) {
	line, counted := 1, 0
	for _, at := range jaasToken.FindAllStringSubmatchIndex(text, -1) {
		line += strings.Count(text[counted:at[0]], "\n")
		counted = at[0]
		token := text[at[0]:at[1]]
		if strings.HasPrefix(token, "//") || strings.HasPrefix(token, "/*") {
			continue
		}
		quoted := token[0] == '"' || token[0] == '\''
		closed := at[3] > at[2] || at[5] > at[4]
		words = append(words, jaasWord{token, line, quoted && !closed})
	}
	return words
}

// jaasParser collects the sections of a file.
type jaasParser struct {
	system map[string]string
	jaas   JAAS
	faults []JAASFault
}

func parseJAAS(text string, system map[string]string) (JAAS, []JAASFault) {
	p := &jaasParser{system: system, jaas: JAAS{}}
	for words := jaasWords(text); len(words) > 0; {
		if words[0].text == ";" {
			words = words[1:]
			continue
		}
		body, err := sectionBody(words)
		if err != nil {
			return p.jaas, append(p.faults, JAASFault{Err: err})
		}
		name := strings.ToValidUTF8(strings.Trim(words[0].text, `"`), "")
		err = p.addSection(name, words[0], body)
		if err != nil {
			delete(p.jaas, name)
			p.faults = append(p.faults, JAASFault{Section: name, Err: err})
		}
		words = words[len(body)+2:]
	}
	return p.jaas, p.faults
}

// sectionBody returns what follows the first section's name and opening brace, up to and including its closing brace.
func sectionBody(words []jaasWord) ([]jaasWord, error) {
	if !words[0].isValue() {
		return nil, words[0].unexpected()
	}
	if len(words) > 1 && words[1].text != "{" {
		return nil, words[1].unexpected()
	}
	depth := 0
	for i, w := range words {
		switch w.text {
		case "{":
			depth++
		case "}":
			depth--
			if depth == 0 {
				return words[2 : i+1], nil
			}
		}
	}
	unclosed := slices.IndexFunc(words, func(w jaasWord) bool { return w.unclosed })
	if unclosed >= 0 { // it has taken in the brace
		return nil, words[unclosed].unexpected()
	}
	return nil, fmt.Errorf("line %d: the file ends inside a section", words[len(words)-1].line)
}

func (p *jaasParser) addSection(name string, header jaasWord, body []jaasWord) error {
	if !utf8.ValidString(header.text) {
		return textfile.NotUTF8(header.line)
	}
	if p.jaas[name] != nil {
		return fmt.Errorf("line %d: section %s is defined twice", header.line, name)
	}
	for len(body) > 1 {
		var err error
		if body[0].text != ";" {
			body, err = p.addModule(name, body)
		}
		if err != nil {
			return err
		}
		body = body[1:]
	}
	return nil
}

// addModule adds the first login module of a section's body, and returns the rest from its semicolon on.
// Each word is checked before the next is read, so the closing brace ends the reading.
func (p *jaasParser) addModule(section string, body []jaasWord) ([]jaasWord, error) {
	switch {
	case !body[0].isClass():
		return nil, body[0].unexpected()
	case !jaasFlag.MatchString(body[1].text):
		return nil, body[1].unexpected()
	}
	class := body[0].text
	module := []string{class, body[1].text}
	for body = body[2:]; body[0].text != ";"; body = body[3:] {
		switch {
		case !body[0].isValue():
			return nil, body[0].unexpected()
		case body[1].text != "=":
			return nil, body[1].unexpected()
		case !body[2].isValue():
			return nil, body[2].unexpected()
		}
		name, nameOK := p.expand(body[0].text)
		value, valueOK := p.expand(body[2].text)
		var err error
		switch {
		case !utf8.ValidString(body[0].text + "=" + body[2].text):
			err = textfile.NotUTF8(body[2].line)
		case !nameOK || !valueOK:
			err = fmt.Errorf("line %d: ${...} names a system property that KAFKA_OPTS does not set", body[2].line)
		default:
			module = append(module, name, "=", value)
			continue
		}
		p.faults = append(p.faults, JAASFault{section, class, strings.Trim(body[0].text, `"`), err})
	}
	p.jaas[section] = append(p.jaas[section], strings.Join(module, " ")+" ;")
	return body, nil
}

var jaasQuoter = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// expand replaces each ${name} with a system property. ok is false if one is not set.
func (p *jaasParser) expand(text string) (expanded string, ok bool) {
	ok = true
	expanded = variable.ReplaceAllStringFunc(text, func(reference string) string {
		value, set := p.system[reference[2:len(reference)-1]]
		ok = ok && set
		return jaasQuoter.Replace(value)
	})
	return expanded, ok
}
