package jmxrules

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// objectName is the name of an MBean, or a pattern for such names.
type objectName struct {
	domain     string
	properties []pair // in the order of the name, which rules depend on
	open       bool   // the pattern allows further properties
}

// pair is a property or a label.
type pair struct{ key, value string }

// parseObjectName does not interpret quoted values, because no MBean of a node has one. A pattern
// with such a value matches nothing.
func parseObjectName(text string) objectName {
	domain, list, _ := strings.Cut(text, ":")
	name := objectName{domain: domain}
	for property := range strings.SplitSeq(list, ",") {
		if property == "*" {
			name.open = true
			continue
		}
		key, value, _ := strings.Cut(property, "=")
		name.properties = append(name.properties, pair{key, value})
	}
	return name
}

// subject returns the name in the form that rules match, up to the attribute.
func (n objectName) subject() string {
	properties := make([]string, len(n.properties))
	for i, p := range n.properties {
		properties[i] = p.key + "=" + p.value
	}
	return n.domain + "<" + strings.Join(properties, ", ") + "><>"
}

// canonical returns a text that is equal for names that differ only in the order of properties.
func (n objectName) canonical() string {
	n.properties = slices.SortedFunc(slices.Values(n.properties), compareKeys)
	return fmt.Sprint(n)
}

func compareKeys(a, b pair) int { return strings.Compare(a.key, b.key) }

func (n objectName) matches(pattern objectName) bool {
	if !glob(pattern.domain, n.domain) || !pattern.open && len(pattern.properties) != len(n.properties) {
		return false
	}
	for _, want := range pattern.properties {
		if !slices.ContainsFunc(n.properties, func(p pair) bool { return p.key == want.key && glob(want.value, p.value) }) {
			return false
		}
	}
	return true
}

// glob matches JMX's wildcards, which are only * and ?.
func glob(pattern, text string) bool {
	matched, _ := path.Match(strings.ReplaceAll(pattern, "[", `\[`), text) // a malformed pattern matches nothing
	return matched
}

// filter selects the MBeans and attributes to which rules apply.
type filter struct {
	include, exclude                     []objectName
	includeAttributes, excludeAttributes map[string][]string // by canonical name
}

func newFilter(doc *document, version Version) (f filter, err error) {
	choose := func(current, old []string) []string {
		if current != nil && version.atLeast(0, 20) {
			return current
		}
		return old
	}
	include := choose(doc.Include, doc.OldInclude)
	if include == nil {
		include = []string{"*:*"}
	}
	f.includeAttributes = byCanonicalName(doc.IncludeAttributes)
	f.excludeAttributes = byCanonicalName(doc.ExcludeAttributes)
	f.include, err = parsePatterns(include)
	if err != nil {
		return f, err
	}
	f.exclude, err = parsePatterns(choose(doc.Exclude, doc.OldExclude))
	return f, err
}

func parsePatterns(texts []string) (patterns []objectName, _ error) {
	for _, text := range texts {
		if text == "" { // as in JMX
			text = "*:*"
		}
		if !strings.Contains(text, ":") {
			return nil, fmt.Errorf("%q is not an object name: use a form such as kafka.server:type=ReplicaManager,*", text)
		}
		patterns = append(patterns, parseObjectName(text))
	}
	return patterns, nil
}

func byCanonicalName(attributes map[string][]string) map[string][]string {
	out := map[string][]string{}
	for text, list := range attributes {
		name := parseObjectName(text).canonical()
		out[name] = append(out[name], list...)
	}
	return out
}

func (f filter) selects(name objectName, attribute string) bool {
	if !slices.ContainsFunc(f.include, name.matches) || slices.ContainsFunc(f.exclude, name.matches) {
		return false
	}
	if len(f.excludeAttributes) > 0 && slices.Contains(f.excludeAttributes[name.canonical()], attribute) {
		return false
	}
	return len(f.includeAttributes) == 0 || slices.Contains(f.includeAttributes[name.canonical()], attribute)
}
