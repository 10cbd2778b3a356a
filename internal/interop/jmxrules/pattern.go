package jmxrules

import (
	"errors"
	"fmt"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// matchTimeout ends a match that backtracks exponentially. A usual one takes microseconds.
const matchTimeout = 5 * time.Second

// pattern is a Java regular expression, anchored as the agent anchors it.
type pattern struct {
	expression *regexp2.Regexp
	// outline rules out most subjects cheaply. It is nil for syntax that Go lacks, such as lookaround.
	outline *syntax.Regexp
	// seesDigits is false if replacing one digit of a value by another cannot change the match.
	seesDigits bool
}

var (
	// patternToken matches a quotation, a named class, an escape, an intersection, inline flags or one character.
	patternToken = lazyregexp.New(`(?s)\\Q.*?\\E|\\p\{\w+\}|\\.|&&|\(\?[a-zA-Z-]+[:)]|.`)
	posixClass   = lazyregexp.New(`^\\p\{(Lower|Upper|ASCII|Alpha|Digit|Alnum|Punct|Graph|Print|Blank|Cntrl|XDigit|Space)\}$`)
	// neutralDigits matches the digits of a pattern that cannot distinguish the digits of a value.
	neutralDigits = lazyregexp.New(`0-9|\d+thPercentile`)
)

func compilePattern(java string) (*pattern, error) {
	text, err := convertClasses(java)
	if err != nil {
		return nil, err
	}
	expression, err := regexp2.Compile("^.*(?:"+text+").*$", regexp2.RE2, regexp2.OptionMaintainCaptureOrder())
	if err != nil {
		return nil, err
	}
	expression.MatchTimeout = matchTimeout
	seesDigits := strings.ContainsAny(neutralDigits.ReplaceAllString(text, ""), "0123456789") || strings.Contains(text, `\k`)
	outline, _ := syntax.Parse(text, syntax.Perl)
	return &pattern{expression, outline, seesDigits}, nil
}

// convertClasses rewrites the character classes that the library would read differently from Java.
func convertClasses(java string) (string, error) {
	var out strings.Builder
	depth := 0 // of brackets
	for _, token := range patternToken.FindAllString(java, -1) {
		if token == `\h` {
			token = `\p{Blank}`
		}
		switch {
		case depth > 0 && (token == "&&" || token == "["):
			return "", errors.New("unions and intersections of character classes are not supported")
		case token == "[":
			depth++
		case token == "]" && depth > 0:
			depth--
		case depth == 0 && strings.HasPrefix(token, "(?"):
			token = strings.ReplaceAll(token, "U", "u") // U selects Unicode classes in Java, and lazy matching here
		case posixClass.MatchString(token):
			token = strings.ToLower(posixClass.ReplaceAllString(token, "[:$1:]"))
			if depth == 0 {
				token = "[" + token + "]"
			}
		}
		out.WriteString(token)
	}
	return out.String(), nil
}

// match returns nil if subject does not match.
func (p *pattern) match(subject string) (*regexp2.Match, error) {
	if p.outline != nil && earliestEnd(p.outline, subject, 0) > len(subject) {
		return nil, nil
	}
	return p.expression.FindStringMatch(subject)
}

// earliestEnd returns a lower bound for the end of a match that starts at or after from. It looks
// only for literals, without backtracking. A result above len(text) means that there is no match.
func earliestEnd(re *syntax.Regexp, text string, from int) int {
	none := len(text) + 1
	switch {
	case from == none:
	case re.Op == syntax.OpLiteral && re.Flags&syntax.FoldCase == 0:
		_, rest, found := strings.Cut(text[from:], string(re.Rune))
		if !found {
			return none
		}
		return len(text) - len(rest)
	case re.Op == syntax.OpConcat || re.Op == syntax.OpCapture:
		for _, part := range re.Sub {
			from = earliestEnd(part, text, from)
		}
	case re.Op == syntax.OpAlternate:
		end := none
		for _, choice := range re.Sub {
			end = min(end, earliestEnd(choice, text, from))
		}
		return end
	}
	return from
}

// expansion fills in the templates of a rule that has matched.
type expansion struct {
	match *regexp2.Match
	end   int   // the position in the subject up to which templates have copied from it
	err   error // of the last invalid template
}

// expand interprets a template as Java's Matcher.replaceAll does.
func (e *expansion) expand(template string) string {
	var out strings.Builder
	for rest := template; rest != ""; {
		if rest[0] != '$' {
			if rest[0] == '\\' && len(rest) > 1 {
				rest = rest[1:]
			}
			out.WriteByte(rest[0])
			rest = rest[1:]
			continue
		}
		var group *regexp2.Group
		group, rest = e.cutGroup(rest[1:])
		if group == nil {
			e.err = fmt.Errorf("%q refers to a group that the pattern does not have", template)
			return ""
		}
		start, length := group.ByteRange()
		e.end = max(e.end, start+length)
		out.WriteString(group.String())
	}
	return out.String()
}

// cutGroup reads the reference that follows a dollar sign: {name}, or the longest number that is a group.
func (e *expansion) cutGroup(text string) (group *regexp2.Group, rest string) {
	if strings.HasPrefix(text, "{") {
		name, rest, _ := strings.Cut(text[1:], "}")
		return e.match.GroupByName(name), rest
	}
	for number := 0; text != "" && isDigit(text[0]); text = text[1:] {
		number = 10*number + int(text[0]-'0')
		if number >= e.match.GroupCount() {
			break
		}
		group = e.match.GroupByNumber(number)
	}
	return group, text
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
