package kafkameta

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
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
		finding.Message += ": " + listSorted(subjects)
		all = append(all, finding)
	}
	slices.SortFunc(all, func(a, b Finding) int { return strings.Compare(a.Message, b.Message) })
	return all
}

// listSorted lists the first ten distinct names.
func listSorted(names []string) string {
	return strings.Join(display.Shorten(slices.Compact(slices.Sorted(slices.Values(names))), 10), ", ")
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
