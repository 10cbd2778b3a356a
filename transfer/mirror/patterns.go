package mirror

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// splitPatterns splits a list of regular expressions at the commas outside brackets.
func splitPatterns(list string) (patterns []string) {
	depth, start := 0, 0
	for i := 0; i < len(list); i++ {
		switch list[i] {
		case '\\':
			i++
		case '(', '[', '{':
			depth++
		case ')', ']', '}':
			depth--
		case ',':
			if depth == 0 {
				patterns, start = append(patterns, strings.TrimSpace(list[start:i])), i+1
			}
		}
	}
	return slices.DeleteFunc(append(patterns, strings.TrimSpace(list[start:])), func(p string) bool { return p == "" })
}

// literalNames returns the names that patterns spell out, such as billing, app.v1 or both of a|b.
func literalNames(list string) (names []string) {
	for _, p := range splitPatterns(list) {
		for name := range strings.SplitSeq(strings.Trim(p, "^$()"), "|") {
			if name = strings.ReplaceAll(name, `\.`, "."); name != "" && !strings.ContainsAny(name, `\*+?()[]{}`) {
				names = append(names, name)
			}
		}
	}
	return names
}

// compilePatterns returns an expression that matches the names that one of the patterns matches entirely. A group's
// alias stands for its ID.
func compilePatterns(list string) (*regexp.Regexp, error) {
	patterns := splitPatterns(list)
	if len(patterns) == 0 {
		return regexp.Compile(`[^\s\S]`) // matches nothing, not even the empty group ID
	}
	for i, p := range patterns {
		if groupID := state.GroupID(p); groupID != p {
			patterns[i] = regexp.QuoteMeta(groupID)
		} else if _, err := regexp.Compile(p); err != nil {
			return nil, fmt.Errorf("%q is not a regular expression (write .* for any text): %w", p, err)
		}
	}
	// With the flag s, a dot also matches a line break, which a group ID may contain.
	return regexp.Compile("(?s)^(?:(?:" + strings.Join(patterns, ")|(?:") + "))$")
}

// filter selects topics or groups.
type filter struct{ include, exclude *regexp.Regexp }

func newFilter(include, exclude string) (f filter, err error) {
	if f.include, err = compilePatterns(include); err == nil {
		f.exclude, err = compilePatterns(exclude)
	}
	return f, err
}

// matches selects a group with an alias by its ID. No topic's name is an alias.
func (f filter) matches(name string) bool {
	name = state.GroupID(name)
	return f.include.MatchString(name) && !f.exclude.MatchString(name)
}

// selectTopics returns the mirror's read-only topics that match a list of patterns, or all for "".
func selectTopics(v *state.View, m *state.Mirror, list string) ([]*state.Topic, error) {
	topics := v.MirroredTopics(m.Name)
	if list == "" {
		return topics, nil
	}
	all, err := compilePatterns(list)
	if err != nil {
		return nil, err
	}
	names := append(topicNames(topics), m.Promoted...)
	for _, p := range splitPatterns(list) {
		if one, err := compilePatterns(p); err != nil || !slices.ContainsFunc(names, one.MatchString) {
			return nil, fmt.Errorf("%q matches no topic of mirror %s: see %s", p, m.Name, shell.Barnabas("mirror describe", m.Name).Code())
		}
	}
	return slices.DeleteFunc(topics, func(t *state.Topic) bool { return !all.MatchString(t.Name) }), nil
}

func topicNames(topics []*state.Topic) (names []string) {
	for _, t := range topics {
		names = append(names, t.Name)
	}
	return names
}
