package raftmeta

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// sequenceState is a state with one registered broker, whose sequence it returns.
func sequenceState(t *testing.T) (*state.State, *sequence) {
	t.Helper()
	st := state.New()
	a := st.Apply(1, 1, mustMarshal(&statepb.Entry{Commands: []*statepb.Command{
		{Version: 1, Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "AAAAAAAAAAAAAAAAAAAAAA", Level: 1}}},
		{Version: 1, Level: 1, Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
			DirectoryId: "d", Nonce: "n", WantedId: -1, MinLevel: state.MinLevel, MaxLevel: state.MaxLevel}}},
	}}))
	r := a.Settled[1].Result
	if r.Code != statepb.Code_OK {
		t.Fatalf("register: %v", r)
	}
	return st, newSequence(r.Epoch, 0)
}

type proposed struct {
	r   *statepb.Result
	err error
}

func (l *sequence) start(t *testing.T, path string) chan proposed {
	t.Helper()
	ch := make(chan proposed, 1)
	before := l.queued()
	go func() {
		r, err := l.propose(context.Background(), nil, createZnode(path, true))
		ch <- proposed{r, err}
	}()
	rafttest.Eventually(t, "queued", func() bool { return l.queued() > before })
	return ch
}

func (l *sequence) queued() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pending)
}

func applyBatch(st *state.State, index id.Index, b batch) state.Applied {
	return st.Apply(index, 1, append([]byte(nil), b.data...))
}

// A snapshot skipped the entries with this sequence's results: the waiters get them from the state.
func TestSequenceResultsFromRestoredState(t *testing.T) {
	st, l := sequenceState(t)
	a, b := l.start(t, "/x-"), l.start(t, "/x-")
	batch, _ := l.takeBatch()
	want := applyBatch(st, 2, batch) // this node does not see the entry...
	c := l.start(t, "/x-")
	l.restored(st) // ...only a state that holds it
	for i, ch := range []chan proposed{a, b} {
		if got := <-ch; got.err != nil || !proto.Equal(got.r, want.Settled[i].Result) {
			t.Errorf("command %d: %v %v, want %v", i, got.r, got.err, want.Settled[i].Result)
		}
	}
	next, _ := l.takeBatch() // resends the third command, and acknowledges the results seen
	if next.first != 3 || next.last != 3 {
		t.Fatalf("next batch %d..%d", next.first, next.last)
	}
	if l.settle(applyBatch(st, 3, next).Settled) {
		t.Error("unexpected gap in the sequence")
	}
	if got := <-c; got.err != nil || got.r.Code != statepb.Code_OK {
		t.Errorf("third: %v %v", got.r, got.err)
	}
	if _, settled, _ := st.SequenceResult(l.id, 2); !settled {
		t.Error("result 2 is not known")
	} else if r, _, _ := st.SequenceResult(l.id, 2); r != nil {
		t.Error("result 2 is retained after its acknowledgement")
	}
}

// Pending commands have an unknown outcome if a snapshot skips the end of their sequence, and a
// known one if the node applies that entry.
func TestSequenceEndKnownAndUnknown(t *testing.T) {
	fence := func(st *state.State, l *sequence) state.Applied {
		return st.Apply(5, 1, mustMarshal(&statepb.Entry{Commands: []*statepb.Command{{Version: 1, Level: 1,
			Body: &statepb.Command_FenceBroker{FenceBroker: &statepb.FenceBroker{Broker: 1, Epoch: l.id}}}}}))
	}
	st, l := sequenceState(t)
	ch := l.start(t, "/x-")
	fence(st, l)
	l.restored(st)
	if got := <-ch; !errors.Is(got.err, ErrUnknown) || !errors.Is(got.err, ErrFenced) {
		t.Errorf("after a restore: %v", got.err)
	}
	st, l = sequenceState(t)
	ch = l.start(t, "/x-")
	b, _ := l.takeBatch()
	fence(st, l)
	l.settle(applyBatch(st, 6, b).Settled)
	if got := <-ch; errors.Is(got.err, ErrUnknown) || !errors.Is(got.err, ErrFenced) {
		t.Errorf("after an entry: %v", got.err)
	}
	if _, err := l.propose(t.Context(), nil, createZnode("/x-", true)); !errors.Is(err, ErrFenced) {
		t.Errorf("later: %v", err)
	}
}

// A lost batch is detected by the gap before the next. Duplicates and old results have no effect.
func TestSequenceGapAndRepeat(t *testing.T) {
	st, l := sequenceState(t)
	a := l.start(t, "/x-")
	l.takeBatch() // it is lost
	b := l.start(t, "/x-")
	second, _ := l.takeBatch()
	if !l.settle(applyBatch(st, 2, second).Settled) {
		t.Fatal("the gap was not reported")
	}
	l.rewindAfterGap()
	again, _ := l.takeBatch()
	if again.first != 1 || again.last != 2 {
		t.Fatalf("sent again %d..%d", again.first, again.last)
	}
	l.settle(applyBatch(st, 3, again).Settled)
	ra, rb := <-a, <-b
	if ra.err != nil || rb.err != nil || ra.r.Path == rb.r.Path {
		t.Fatalf("%v %v", ra, rb)
	}
	if l.settle(applyBatch(st, 4, again).Settled) { // a duplicate batch
		l.rewindAfterGap()
	}
	if b, _ := l.takeBatch(); len(b.data) != 0 {
		t.Errorf("commands %d..%d were resent after their results arrived", b.first, b.last)
	}
}

func TestIdleSequenceIsFencedByASnapshot(t *testing.T) {
	st, l := sequenceState(t)
	l.restored(st)
	if l.end != nil {
		t.Errorf("a snapshot with the sequence ended it: %v", l.end)
	}
	l.restored(state.New())
	if !errors.Is(l.end, ErrFenced) {
		t.Errorf("after a snapshot without the sequence: %v", l.end)
	}
}

func TestRepeatedResultDoesNotCompleteTheNextCommand(t *testing.T) {
	_, l := sequenceState(t)
	first, second := l.start(t, "/x-"), l.start(t, "/x-")
	l.complete(1, &statepb.Result{Path: "first"})
	l.complete(1, &statepb.Result{Path: "first"})
	l.complete(2, &statepb.Result{Path: "second"})
	for want, ch := range map[string]chan proposed{"first": first, "second": second} {
		if got := <-ch; got.r.Path != want {
			t.Errorf("the %s command has the result %v", want, got.r)
		}
	}
}
