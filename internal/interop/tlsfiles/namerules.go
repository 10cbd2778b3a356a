package tlsfiles

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// NameRules holds ssl.principal.mapping.rules, which map the distinguished names of client
// certificates to user names.
type NameRules []nameRule

// nameRule is RULE:pattern/replacement/[LU], or DEFAULT, which has no pattern.
type nameRule struct {
	*javaconf.Replacement
	changeCase func(string) string // the L or U flag, or nil
}

// oneRule matches the next rule of a comma-separated list. Slashes within a pattern or replacement
// are escaped with a backslash.
var oneRule = regexp.MustCompile(`^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)

// ParseNameRules reads the rules as Kafka writes them. nil stands for DEFAULT alone.
func ParseNameRules(text string) (rules NameRules, err error) {
	if text = strings.TrimSpace(text); text == "DEFAULT" {
		return nil, nil
	}
	for rest := text; rest != ""; {
		m := oneRule.FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("%q is not a valid rule: write DEFAULT, or RULE:pattern/replacement/ with an optional L or U", rest)
		}
		rest = strings.TrimSpace(rest[len(m[0]):])
		r := nameRule{changeCase: map[string]func(string) string{"L": javaconf.ToLowerCase, "U": strings.ToUpper}[m[3]]}
		if strings.Contains(m[0], "RULE:") {
			if r.Replacement, err = javaconf.CompileReplacement(m[1], m[2]); err != nil {
				return nil, err
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// SplitNameRules returns the text of each rule, without the spaces and commas between them. An invalid
// rest is the last item.
func SplitNameRules(text string) (rules []string) {
	for rest := strings.TrimSpace(text); rest != ""; {
		rule := oneRule.FindString(rest)
		if rule == "" {
			return append(rules, rest)
		}
		rules = append(rules, strings.TrimSpace(strings.TrimSuffix(rule, ",")))
		rest = strings.TrimSpace(rest[len(rule):])
	}
	return rules
}

// Name maps a distinguished name with the first matching rule. It returns false if none matches.
func (rules NameRules) Name(distinguished string) (string, bool) {
	for _, r := range rules {
		switch {
		case r.Replacement == nil:
			return distinguished, true
		case r.Matches(distinguished):
			name := r.All(distinguished)
			if r.changeCase != nil {
				name = r.changeCase(name)
			}
			return name, true
		}
	}
	return distinguished, rules == nil
}
