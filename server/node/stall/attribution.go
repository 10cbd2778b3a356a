package stall

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Attribution decides which groups a fetch can belong to, as the Detector does. It is not safe for concurrent use.
type Attribution struct {
	view    *state.View
	index   *fetchIndex // nil until it is needed
	readers map[groupSide]readers
}

type groupSide struct {
	group     string
	zooKeeper bool
}

// NewAttribution returns the attribution for the members in a view.
func NewAttribution(v *state.View) *Attribution {
	return &Attribution{view: v, readers: map[groupSide]readers{}}
}

// CanOwn reports whether a client's fetch of a partition can be that of a group, or of its separate ZooKeeper side.
func (a *Attribution) CanOwn(g *state.Group, zooKeeper bool, tp id.TopicPartition, clientID, host string) bool {
	if a.index == nil {
		a.index = newFetchIndex(Sample{View: a.view}, nil)
	}
	side := groupSide{g.Name, zooKeeper}
	r, known := a.readers[side]
	if !known {
		r = readersOfSide(a.view, g, zooKeeper, a.index)
		a.readers[side] = r
	}
	own := r.of(tp).senders
	return slices.ContainsFunc(a.index.sendersOf(Fetch{ClientID: clientID, Host: host}), func(s sender) bool { return slices.Contains(own, s) })
}

// readersOfSide is readersOf for one side of a group.
func readersOfSide(v *state.View, g *state.Group, zooKeeper bool, index *fetchIndex) readers {
	if zooKeeper {
		g = &state.Group{Name: g.Name}
	}
	return readersOf(v, g, index)
}
