package javaconf

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/textfile"
)

// JAASProperty is the system property that names a JAAS file.
const JAASProperty = "java.security.auth.login.config"

const jaasComment = `(?s:/\*.*?(?:\*/|$))|//.*`

var (
	// jaasOption matches a comment, or an option of a login module such as user_alice="secret".
	jaasOption = regexp.MustCompile(jaasComment + `|("[^"=]+"|[^=\s;"']+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s;"']+))`)
	jaasToken  = regexp.MustCompile(jaasComment + `|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^\s{};="'/]+|\S`)
	jaasEscape = regexp.MustCompile(`\\(?:[0-3][0-7]{2}|[0-7]{1,2}|.)`)
	// jaasModule matches the tokens of one login module, each followed by a line break.
	jaasModule = regexp.MustCompile(`^.+\n(?i:required|requisite|sufficient|optional)\n(?:.+\n=\n.+\n)*$`)
	variable   = regexp.MustCompile(`\$\{[^}]*\}`)
)

// Options returns the options in a value of sasl.jaas.config. balanced is false if a quote belongs
// to no option, which may have cut a password short.
func Options(modules string) (options map[string]string, balanced bool) {
	options = map[string]string{}
	for _, m := range jaasOption.FindAllStringSubmatch(modules, -1) {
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
func (j JAAS) Module(section, mechanism string) (modules string) {
	for _, module := range j[section] {
		if class, _, _ := strings.Cut(module, " "); strings.HasSuffix("."+class, "."+loginModules[mechanism]) {
			modules = module + modules
		}
	}
	return modules
}

// ReadJAAS reads a JAAS file from a path or file: URL, and replaces ${name} with system properties.
func ReadJAAS(location string, system map[string]string) (JAAS, error) {
	path := strings.TrimPrefix(strings.TrimPrefix(location, "="), "file:")
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the JAAS file: %w", err)
	}
	j, err := parseJAAS(text, system)
	if err != nil {
		return nil, fmt.Errorf("JAAS file %s: %w", path, err)
	}
	return j, nil
}

func parseJAAS(text string, system map[string]string) (JAAS, error) {
	j := JAAS{}
	section, pending := "", ""
	for _, at := range jaasToken.FindAllStringIndex(text, -1) {
		problem := ""
		switch token := text[at[0]:at[1]]; {
		case strings.HasPrefix(token, "//") || strings.HasPrefix(token, "/*") || token == ";" && pending == "":
		case token == "{" && section == "" && strings.Count(pending, "\n") == 1:
			if section, pending = strings.Trim(pending, "\"\n"), ""; j[section] != nil {
				problem = "section " + section + " is defined twice"
			}
		case token == ";" && section != "" && jaasModule.MatchString(pending):
			j[section], pending = append(j[section], strings.ReplaceAll(pending, "\n", " ")+";"), ""
		case token == "}" && section != "" && pending == "":
			section = ""
		case len(token) == 1 && strings.Contains(`{};"'`, token):
			problem = "unexpected " + token + `: the syntax is Section { LoginModule required name="value"; };`
		default:
			pending += variable.ReplaceAllStringFunc(token, func(v string) string {
				value, ok := system[v[2:len(v)-1]]
				if !ok {
					problem = "${...} names a system property that KAFKA_OPTS does not set"
				}
				return strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value)
			}) + "\n"
		}
		if problem != "" {
			return nil, fmt.Errorf("line %d: %s", 1+strings.Count(text[:at[0]], "\n"), problem)
		}
	}
	if section != "" || pending != "" {
		return nil, fmt.Errorf("line %d: the file ends inside a section", 1+strings.Count(text, "\n"))
	}
	return j, nil
}
