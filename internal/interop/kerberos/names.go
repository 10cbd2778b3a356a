package kerberos

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// Names holds sasl.kerberos.principal.to.local.rules, which map principals such as
// alice@EXAMPLE.COM to user names.
type Names []nameRule

// nameRule is DEFAULT, or RULE:[parts:format](match)s/from/to/g/L.
type nameRule struct {
	text       string
	parts      int                   // number of components that a principal must have
	format     string                // $0 is the realm, $1 and $2 the components; empty for DEFAULT
	match      *javaconf.Replacement // filter on the formatted name; nil matches all
	change     *javaconf.Replacement // optional substitution
	all        bool                  // the g flag
	changeCase func(string) string   // the L or U flag, or nil
}

var (
	oneRule   = regexp.MustCompile(`^(?:DEFAULT|RULE:\[(\d+):([^\]]+)\](\([^)]*\))?(s/([^/]*)/([^/]*)/(g?))?/?([LU]?))$`)
	parameter = regexp.MustCompile(`\$\d*`)
)

// ParseNames reads the rules as Kafka writes them.
func ParseNames(rules []string) (out Names, err error) {
	for _, text := range rules {
		m := oneRule.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("%q is not a valid rule: write DEFAULT, or a rule such as RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//", text)
		}
		// The groups are 1: parts, 2: format, 3: match, 4: the whole substitution, 5: from, 6: to, 7: the g
		// flag, and 8: the L or U flag.
		r := nameRule{text: text, format: m[2], all: m[7] != "", changeCase: map[string]func(string) string{"L": javaconf.ToLowerCase, "U": strings.ToUpper}[m[8]]}
		r.parts, _ = strconv.Atoi(m[1]) // an overflowing count matches no principal
		for _, p := range parameter.FindAllString(r.format, -1) {
			if n, err := strconv.Atoi(p[1:]); err != nil || n > r.parts {
				return nil, fmt.Errorf("%q: %s is not the realm ($0) or one of the %d components", text, p, r.parts)
			}
		}
		if m[3] != "" {
			if r.match, err = javaconf.CompileReplacement(m[3], ""); err != nil {
				return nil, err
			}
		}
		if m[4] != "" {
			if r.change, err = javaconf.CompileReplacement(m[5], m[6]); err != nil {
				return nil, err
			}
		}
		out = append(out, r)
	}
	return out, nil
}

// user maps a principal with the first matching rule. DEFAULT matches only the realm own.
func (rules Names) user(parts []string, realm, own string) (string, error) {
	for _, r := range rules {
		name, fits := r.apply(parts, realm, own)
		if !fits {
			continue
		}
		if name == "" || strings.ContainsAny(name, "/@") {
			return "", fmt.Errorf("%s yields %q for %s; a user name must not be empty or contain / or @", r.text, name, principal(parts, realm))
		}
		if r.changeCase != nil {
			name = r.changeCase(name)
		}
		return name, nil
	}
	return "", fmt.Errorf("no rule in sasl.kerberos.principal.to.local.rules matches %s", principal(parts, realm))
}

func (r nameRule) apply(parts []string, realm, own string) (name string, fits bool) {
	if r.format == "" {
		return parts[0], realm == own
	}
	if len(parts) != r.parts {
		return "", false
	}
	name = parameter.ReplaceAllStringFunc(r.format, func(p string) string {
		if n, _ := strconv.Atoi(p[1:]); n > 0 {
			return parts[n-1]
		}
		return realm
	})
	switch {
	case r.match != nil && !r.match.Matches(name):
		return "", false
	case r.change == nil:
	case r.all:
		name = r.change.All(name)
	default:
		name = r.change.First(name)
	}
	return name, true
}

// principal formats a principal as name/host@REALM.
func principal(parts []string, realm string) string { return strings.Join(parts, "/") + "@" + realm }
