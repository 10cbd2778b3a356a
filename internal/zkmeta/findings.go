package zkmeta

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Finding is a blocker or a warning for the operator.
type Finding struct {
	Blocker bool   `json:"blocker"`
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
}

// Collector collects the subjects of each finding, so that a thousand partitions make one line.
type Collector map[Finding][]string

// Warn adds a warning, unless there are no subjects.
func (f Collector) Warn(message, remedy string, subjects ...string) {
	f.add(Finding{false, message, remedy}, subjects)
}

// Block adds a blocker, unless there are no subjects.
func (f Collector) Block(message, remedy string, subjects ...string) {
	f.add(Finding{true, message, remedy}, subjects)
}

func (f Collector) add(key Finding, subjects []string) {
	if len(subjects) > 0 {
		f[key] = append(f[key], subjects...)
	}
}

// List returns the findings with their subjects, sorted by message.
func (f Collector) List() (all []Finding) {
	for finding, subjects := range f {
		finding.Message += ": " + Abbreviate(subjects)
		all = append(all, finding)
	}
	slices.SortFunc(all, func(a, b Finding) int { return strings.Compare(a.Message, b.Message) })
	return all
}

// Abbreviate lists the first ten distinct names in sorted order, and counts the rest.
func Abbreviate(names []string) string {
	const shown = 10
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// Blockers returns an error for all blockers, or nil.
func Blockers(all []Finding) (err error) {
	for _, f := range all {
		if f.Blocker {
			err = errors.Join(err, fmt.Errorf("%s; %s", f.Message, f.Remedy))
		}
	}
	return err
}
