package state

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// maxClockStepMs bounds how far one entry moves the cluster clock: leaders add time at least
// every 10 s.
const maxClockStepMs = 60_000

// Newer is Apply's panic value for an entry written by a newer build. The node must stop without
// applying it, and be upgraded. Any other panic is a bug.
type Newer struct{ Why string }

func (n *Newer) Error() string { return n.Why + ": run a newer build of barnabas on this node" }

func newer(format string, args ...any) *Newer { return &Newer{Why: fmt.Sprintf(format, args...)} }

// ErrTooLarge refuses a command that does not fit into the log.
var ErrTooLarge = errors.New("the command is too large for the metadata log")

// Settled is the result of one command.
type Settled struct {
	BrokerEpoch, Seq uint64 // 0: not in a sequence
	Result           *statepb.Result
}

// Applied is the outcome of one entry.
type Applied struct {
	View     *View
	Changes  []Change
	Recorded []Recorded // the administrative changes, at any feature level
	Settled  []Settled  // aligned with the entry's commands
}

// State is the mutable state machine. It checks the envelope of each command, dispatches the body
// to an owner and publishes Views. It is not safe for concurrent use.
type State struct {
	applying
	owners
	sequences map[uint64]*sequence // by broker epoch; one for each live broker

	tables
	written []registered // tables.all()
	next    tables       // of the next View
	shown   []registered // next.all()

	sum  *uint64 // the tables' share of the state hash; nil without TrackHash
	view *View
}

// New returns the empty state, before the first entry.
func New() *State {
	s := &State{meta: meta{Controller: id.NoBroker}, sequences: map[uint64]*sequence{}}
	s.written, s.shown = s.tables.all(), s.next.all()
	for i, t := range s.written {
		t.open(t.id)
		s.shown[i].open(t.id)
	}
	s.connectOwners()
	s.view = s.freeze()
	return s
}

// TrackHash starts the incremental state hash. Call it on a new State only; it costs a hash per
// changed row.
func (s *State) TrackHash() {
	s.sum = new(uint64)
	for _, t := range s.written {
		if t.in != private {
			t.hashInto(s.sum)
		}
	}
}

// Hash is the state hash: equal on every node at an equal index. Needs TrackHash.
func (s *State) Hash() uint64 {
	if s.sum == nil {
		panic("state: Hash without TrackHash")
	}
	h := *s.sum + rowHash(tMeta, "", s.meta.encode)
	for n, l := range s.sequences {
		h += rowHash(tSequences, keyU64(n), l.encode)
	}
	return h
}

// View returns the state after the last entry.
func (s *State) View() *View { return s.view }

// Apply applies one Raft entry. data is a statepb.Entry, and index must exceed all earlier ones. It
// panics on an entry that it cannot decode or does not understand. Rows may keep data, so it must not be modified.
func (s *State) Apply(index id.Index, term id.Term, data []byte) Applied {
	if index <= s.index {
		panic(fmt.Sprintf("state: entry %d after %d", index, s.index))
	}
	var entry statepb.Entry
	if err := unmarshalEntry(data, &entry); err != nil {
		panic(fmt.Sprintf("state: entry %d (term %d) is not an Entry: %v", index, term, err))
	}
	s.index, s.term, s.changes = index, term, make([]Change, 0, len(entry.Commands)) // usually one change per command
	s.recorded = nil
	s.meta.ClockMs += int64(min(entry.ClockStepMs, maxClockStepMs))
	s.wallMs, s.meta.WallMs = entry.WallMs, entry.WallMs
	s.topicsOwner.expireDeletedTopics()
	settled := make([]Settled, len(entry.Commands))
	for i, c := range entry.Commands {
		settled[i] = Settled{BrokerEpoch: c.BrokerEpoch, Seq: c.Seq, Result: s.command(c)}
	}
	s.view = s.freeze()
	return Applied{View: s.view, Changes: s.changes, Recorded: s.recorded, Settled: settled}
}

// freeze returns a View of the current rows. It clones only the tables that have changed since the last call,
// and shares the others with the previous View.
func (s *State) freeze() *View {
	for i, t := range s.written {
		t.show(s.shown[i].anyTable)
	}
	s.next.partitionCounts, s.next.acls = s.partitionCounts, s.acls
	return &View{index: s.index, term: s.term, meta: s.meta, tables: s.next}
}
