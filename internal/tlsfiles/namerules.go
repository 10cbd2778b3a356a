package tlsfiles

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/javaregexp"
)

// NameRules are ssl.principal.mapping.rules: they make short names of the distinguished names in clients' certificates.
type NameRules []nameRule

// nameRule is RULE:pattern/replacement/[LU], or DEFAULT, which has no pattern.
type nameRule struct {
	*javaregexp.Replacement
	changeCase func(string) string // changes them; nil: does not
}

// oneRule is a rule in a list that commas separate. A slash in a pattern or replacement has a backslash before it.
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
		r := nameRule{changeCase: map[string]func(string) string{"L": javaregexp.Lower, "U": strings.ToUpper}[m[3]]}
		if strings.Contains(m[0], "RULE:") {
			if r.Replacement, err = javaregexp.Compile(m[1], m[2]); err != nil {
				return nil, err
			}
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// Name is what the first rule that fits makes of a distinguished name; false: none fits.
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
