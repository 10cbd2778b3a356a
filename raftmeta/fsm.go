package raftmeta

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Update notifies a subscriber of one applied entry. If Reset is set, a snapshot replaced the state
// instead, and Changes is nil.
type Update struct {
	View     *state.View
	Changes  []state.Change
	Recorded []state.Recorded
	Reset    bool
}

// fsm drives the pure state. Apply, Snapshot and Restore are called by raft's FSM goroutine alone,
// which owns st.
type fsm struct {
	track     bool                                // Config.TrackHash
	onSettled func(*state.State, []state.Settled) // receives each entry's command results
	onRestore func(*state.State)
	onNewer   func(error) // an entry needs a newer build: stop the node
	newer     bool        // onNewer was called; nothing more is applied
	onBroken  func()      // a restore failed, which Raft ignores: reopen it

	st     *state.State
	broken error // a snapshot could not be restored: no older one is tried in its place
	view   atomic.Pointer[state.View]
	hash   atomic.Pointer[hashAt] // with track

	// position is the last command that the current Raft instance has passed on. A reopened instance
	// replays from its snapshot. The state ignores that replay, so it never moves backwards.
	position id.Index

	bytes, entries atomic.Int64 // of the log since the last snapshot
	restores       atomic.Int64

	mu      sync.Mutex // held while subscribers are called and the view changes
	subs    []*subscription
	waiters waitHeap
}

type hashAt struct {
	index id.Index
	hash  uint64
}

type subscription struct{ fn func(Update) }

var _ raft.FSM = (*fsm)(nil)

func newFSM(track bool) *fsm {
	f := &fsm{track: track, st: state.New()}
	if track {
		f.st.TrackHash()
	}
	f.view.Store(f.st.View())
	return f
}

// Apply implements raft.FSM. It notifies subscribers, then publishes the view, then releases
// waiters. zkcompat relies on this order to send watch events before replies. The leader's combiner
// receives the results.
func (f *fsm) Apply(l *raft.Log) any {
	f.position = id.Index(l.Index)
	isReplay := f.position <= f.view.Load().Index()
	if f.newer || isReplay {
		return nil
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *state.Newer: // a logged error is more useful than a stack trace
			f.newer = true
			f.onNewer(fmt.Errorf("raftmeta: %w", r))
		default:
			panic(r)
		}
	}()
	a := f.st.Apply(id.Index(l.Index), id.Term(l.Term), l.Data)
	// The constant allows for an entry's overhead in the log.
	f.bytes.Add(int64(len(l.Data)) + 64)
	f.entries.Add(1)
	f.publish(Update{View: a.View, Changes: a.Changes, Recorded: a.Recorded})
	f.onSettled(f.st, a.Settled)
	return a.Settled
}

// publish passes an update to the subscribers, makes its view current, and releases the waiters for its index.
func (f *fsm) publish(u Update) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.subs {
		s.fn(u)
	}
	if f.track {
		f.hash.Store(&hashAt{u.View.Index(), f.st.Hash()})
	}
	f.view.Store(u.View)
	for len(f.waiters) > 0 && f.waiters[0].index <= u.View.Index() {
		close(heap.Pop(&f.waiters).(*indexWaiter).done)
	}
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.newer {
		return nil, errors.New("raftmeta: cannot take a snapshot: the state stopped at an entry written by a newer version")
	}
	if f.position < f.view.Load().Index() { // Raft would label the state with an earlier index
		return nil, errors.New("raftmeta: cannot take a snapshot while Raft replays applied entries")
	}
	return &fsmSnapshot{f: f, snap: f.st.Snapshot(), bytes: f.bytes.Load(), entries: f.entries.Load()}, nil
}

// fsmSnapshot is a frozen state. bytes and entries are the log growth that it covers, which is deducted from
// fsm's counters once the snapshot is durable.
type fsmSnapshot struct {
	f              *fsm
	snap           *state.Snapshot
	bytes, entries int64
}

// Persist implements raft.FSMSnapshot.
func (s *fsmSnapshot) Persist(k raft.SnapshotSink) error {
	if _, err := s.snap.WriteTo(k); err != nil {
		return err // raft cancels the sink
	}
	if err := k.Close(); err != nil {
		return err
	}
	s.f.bytes.Add(-s.bytes)
	s.f.entries.Add(-s.entries)
	return nil
}

// Release implements raft.FSMSnapshot.
func (s *fsmSnapshot) Release() {}

// Restore implements raft.FSM.
func (f *fsm) Restore(r io.ReadCloser) error {
	if f.broken != nil {
		return f.broken
	}
	st, err := state.Restore(r, f.track)
	if err != nil {
		f.broken = fmt.Errorf("raftmeta: restore: %w", err)
		f.onBroken()
		return f.broken
	}
	f.position = st.View().Index()
	if f.position < f.view.Load().Index() {
		return nil // a reopened instance begins its replay, and the state is already further
	}
	f.st = st
	f.restores.Add(1)
	f.bytes.Store(0)
	f.entries.Store(0)
	f.publish(Update{View: st.View(), Reset: true})
	f.onRestore(st)
	return nil
}

func (f *fsm) subscribe(fn func(Update)) (*state.View, func()) {
	s := &subscription{fn}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.subs = append(f.subs[:len(f.subs):len(f.subs)], s)
	return f.view.Load(), func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		var rest []*subscription
		for _, x := range f.subs {
			if x != s {
				rest = append(rest, x)
			}
		}
		f.subs = rest
	}
}

type indexWaiter struct {
	index id.Index
	done  chan struct{}
	pos   int // position in the heap; -1 once removed
}

// waitHeap is a min-heap by index, guarded by fsm.mu.
type waitHeap []*indexWaiter

func (h waitHeap) Len() int           { return len(h) }
func (h waitHeap) Less(i, j int) bool { return h[i].index < h[j].index }
func (h waitHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i]; h[i].pos, h[j].pos = i, j }
func (h *waitHeap) Push(x any) {
	w := x.(*indexWaiter)
	w.pos = len(*h)
	*h = append(*h, w)
}
func (h *waitHeap) Pop() any {
	old := *h
	w := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	w.pos = -1
	return w
}

func (f *fsm) waitIndex(ctx context.Context, stopped <-chan struct{}, index id.Index) error {
	if f.view.Load().Index() >= index {
		return nil
	}
	w := &indexWaiter{index: index, done: make(chan struct{})}
	f.mu.Lock()
	if f.view.Load().Index() >= index {
		f.mu.Unlock()
		return nil
	}
	heap.Push(&f.waiters, w)
	f.mu.Unlock()
	var err error
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		err = fmt.Errorf("raftmeta: waiting for entry %d, applied %d: %w", index, f.view.Load().Index(), ctx.Err())
	case <-stopped:
		err = ErrStopped
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if w.pos >= 0 {
		heap.Remove(&f.waiters, w.pos)
	}
	return err
}
