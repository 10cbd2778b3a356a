// Package lagtime carries a group's lag in seconds from the partition leaders (package lagwatch) to the web console and
// to the command line, which show it alike. It is the time since the oldest record of the lag arrived.
package lagtime

import (
	"context"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Lookup returns the rows of some groups, by group. A topic without lag has none.
type Lookup func(ctx context.Context, v *state.View, groups []string) map[string][]Row

// Age is a lag in seconds.
type Age struct {
	Seconds int64 `json:",omitempty"`
	// IsLowerBound means that a leader has not reported, or has not seen the oldest record arrive.
	IsLowerBound bool `json:",omitempty"`
}

// Unknown is the lag of a group about which nothing was reported.
var Unknown = Age{IsLowerBound: true}

// With returns the lag of both sets of partitions.
func (a Age) With(b Age) Age {
	return Age{max(a.Seconds, b.Seconds), a.IsLowerBound || b.IsLowerBound}
}

// Format returns the lag for display. number formats Seconds.
func (a Age) Format(number func(int64) string) string {
	switch {
	case a == Unknown:
		return "unknown"
	case a.IsLowerBound:
		return "at least " + number(a.Seconds)
	}
	return number(a.Seconds)
}

// Row is the lag of one side of a group in a topic.
type Row struct {
	Topic     string
	ZooKeeper bool `json:",omitempty"` // it belongs to a separate ZooKeeper side
	Age
}

// OfSide combines the rows of one side.
func OfSide(rows []Row, zooKeeper bool) (age Age) {
	for _, r := range rows {
		if r.ZooKeeper == zooKeeper {
			age = age.With(r.Age)
		}
	}
	return age
}
