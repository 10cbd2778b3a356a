package stall

import (
	"iter"
	"slices"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Sender is a set of connections. A client can be a side's reader of a partition if the two have a Sender in common.
type Sender = sender

// Attribution decides which groups a fetch can belong to. It does so as the Detector does, and also by the client of a
// partition's last commit. It is not safe for concurrent use.
type Attribution struct {
	view    *state.View
	index   *fetchIndex // nil until it is needed
	senders map[client][]Sender

	// Callers visit one side after another, so only the last side's readers are kept.
	side    groupSide
	readers readers
}

type client struct{ id, host string }

type groupSide struct {
	group     *state.Group
	zooKeeper bool
}

// NewAttribution returns the attribution for the members in a view.
func NewAttribution(v *state.View) *Attribution {
	return &Attribution{view: v, senders: map[client][]Sender{}}
}

func (a *Attribution) fetchIndex() *fetchIndex {
	if a.index == nil {
		a.index = newFetchIndex(Sample{View: a.view}, nil)
	}
	return a.index
}

// SendersOf returns the senders that include a client. There is at least one, and the result is shared.
func (a *Attribution) SendersOf(clientID, host string) []Sender {
	senders, known := a.senders[client{clientID, host}]
	if !known {
		senders = slices.Clip(a.fetchIndex().sendersOf(Fetch{ClientID: clientID, Host: host}))
		senders = append(senders, newSender(committer, state.ClientKey(clientID)+"@"+host, ""))
		a.senders[client{clientID, host}] = senders
	}
	return senders
}

// OwnSenders yields the senders whose clients can be the one that reads a partition for a side.
func (a *Attribution) OwnSenders(s *groupcoord.LagSide, p *groupcoord.LagPartition) iter.Seq[Sender] {
	return func(yield func(Sender) bool) {
		side := groupSide{s.Group, s.Kind == groupcoord.ZooKeeperSide}
		if side != a.side {
			a.side, a.readers = side, readersOfSide(a.view, side.group, side.zooKeeper, a.fetchIndex())
		}
		for _, own := range a.readers.of(p.TopicPartition).senders {
			if !yield(own) {
				return
			}
		}
		if p.Commit != nil {
			yield(newSender(committer, p.Commit.By, ""))
		}
	}
}

// readersOfSide is readersOf for one side of a group.
func readersOfSide(v *state.View, g *state.Group, zooKeeper bool, index *fetchIndex) readers {
	if zooKeeper {
		g = &state.Group{Name: g.Name}
	}
	return readersOf(v, g, index)
}
