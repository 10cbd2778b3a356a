package display

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Stall is a partition in which records wait for a live group, and whose owner is missing or has stopped.
type Stall struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Lag       int64  `json:"lag"`
	Seconds   int64  `json:"seconds"`           // without progress, as far as its leader has seen
	Owner     string `json:"owner,omitempty"`   // the member that holds it, if that is known
	Unowned   bool   `json:"unowned,omitempty"` // no member does
	// StillFetches means that the owner's client library fetches, and only its commits have stopped.
	StillFetches bool `json:"stillFetches,omitempty"`
}

// DescribeStalls returns the finding and the remedy for one or more stalls of one group.
func DescribeStalls(stalls []Stall) string {
	const maxNamed = 5
	stalls = slices.SortedFunc(slices.Values(stalls), func(a, b Stall) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	var names []string
	for _, s := range stalls[:min(len(stalls), maxNamed)] {
		owner := ""
		if s.Unowned {
			owner = ", no owner"
		} else if s.Owner != "" {
			owner = ", owner " + s.Owner
		}
		names = append(names, fmt.Sprintf("%s-%d (lag %d, %d s%s)", s.Topic, s.Partition, s.Lag, s.Seconds, owner))
	}
	if more := len(stalls) - maxNamed; more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	remedy := "Check the consumers' logs, and restart a member that is stuck."
	if slices.ContainsFunc(stalls, func(s Stall) bool { return s.Unowned }) {
		remedy += " If partitions were added under pykafka, restart all members."
	}
	symptom := "neither fetched nor committed"
	if slices.ContainsFunc(stalls, func(s Stall) bool { return s.StillFetches }) {
		symptom = "not committed"
	}
	return fmt.Sprintf("%s stalled, %s: %s. %s", Count(len(stalls), "partition"), symptom, strings.Join(names, ", "), remedy)
}
