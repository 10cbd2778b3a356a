package mirror

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// literalNames returns the names that patterns spell out, such as billing, app.v1 or both of a|b.
func literalNames(list string) (names []string) {
	for _, p := range state.SplitPatterns(list) {
		for name := range strings.SplitSeq(strings.Trim(p, "^$()"), "|") {
			if name = strings.ReplaceAll(name, `\.`, "."); name != "" && !strings.ContainsAny(name, `\*+?()[]{}`) {
				names = append(names, name)
			}
		}
	}
	return names
}

// filter selects topics or groups.
type filter struct{ include, exclude *regexp.Regexp }

func newFilter(include, exclude string) (f filter, err error) {
	if f.include, err = state.CompilePatterns(include); err == nil {
		f.exclude, err = state.CompilePatterns(exclude)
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
	all, err := state.CompilePatterns(list)
	if err != nil {
		return nil, err
	}
	names := append(topicNames(topics), m.Promoted...)
	for _, p := range state.SplitPatterns(list) {
		if one, err := state.CompilePatterns(p); err != nil || !slices.ContainsFunc(names, one.MatchString) {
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
