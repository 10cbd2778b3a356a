package kafkameta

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

// findings collects the subjects of each finding, so that a thousand partitions make one line.
// A call of warn or block without subjects adds nothing, so callers may pass a list that is empty.
type findings map[Finding][]string

func (f findings) warn(message, remedy string, subjects ...string) {
	f.add(Finding{false, message, remedy}, subjects)
}

func (f findings) block(message, remedy string, subjects ...string) {
	f.add(Finding{true, message, remedy}, subjects)
}

func (f findings) add(key Finding, subjects []string) {
	if len(subjects) > 0 {
		f[key] = append(f[key], subjects...)
	}
}

func (f findings) list() (all []Finding) {
	for finding, subjects := range f {
		finding.Message += ": " + abbreviate(subjects)
		all = append(all, finding)
	}
	slices.SortFunc(all, func(a, b Finding) int { return strings.Compare(a.Message, b.Message) })
	return all
}

func abbreviate(names []string) string {
	const shown = 10
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// blockers returns an error for all blockers, or nil.
func blockers(all []Finding) (err error) {
	for _, f := range all {
		if f.Blocker {
			err = errors.Join(err, fmt.Errorf("%s; %s", f.Message, f.Remedy))
		}
	}
	return err
}
