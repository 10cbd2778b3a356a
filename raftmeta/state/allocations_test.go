package state

import (
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestRehearsalReusesItsViewAndKeepsNoChanges(t *testing.T) {
	before := newFixture(t).s.View()
	r := before.Rehearse()
	r.Do(0, create("/a", ""))
	first := r.View()
	r.Do(0, create("/b", ""))
	if r.View() != first || len(r.s.changes) > 0 {
		t.Errorf("the second command has allocated a view, or left %d changes", len(r.s.changes))
	}
	_, isRehearsed := r.View().Znode("/b")
	_, isReal := before.Znode("/b")
	if !isRehearsed || isReal {
		t.Errorf("the znode is in the dry run: %v; in the original view: %v", isRehearsed, isReal)
	}
}

func TestOrdinaryPathIsParsedWithoutAllocating(t *testing.T) {
	var p Path
	if n := testing.AllocsPerRun(10, func() { p = ParsePath("/storm/workers/7") }); n > 0 || p.Kind != Free || p.Name != "7" {
		t.Errorf("%+v after %v allocations", p, n)
	}
}

// A slice that grows by one change at a time has much unused capacity at some of these sizes.
func TestChangesOfACommitAreAllocatedAtOnce(t *testing.T) {
	for _, partitions := range []int{100, 130, 160, 200} {
		c := commit("g", "t", 0, 1)
		for p := range int32(partitions - 1) {
			c.GetCommitOffsets().Items = append(c.GetCommitOffsets().Items, &pb.OffsetItem{Topic: "t", Partition: p + 1})
		}
		f := newFixture(t)
		f.ok(c) // which also creates the group
		f.ok(c)
		if changes := f.last.Changes; len(changes) != partitions || cap(changes) > partitions*5/4 {
			t.Errorf("%d changes in a capacity of %d", len(changes), cap(changes))
		}
	}
}

func TestOffsetPathIsParsedWithoutAllocating(t *testing.T) {
	var p Path
	if n := testing.AllocsPerRun(10, func() { p = ParsePath("/consumers/g/offsets/t/7") }); n > 0 || p.Kind != PathOffset {
		t.Errorf("%+v after %v allocations", p, n)
	}
}

func TestSavepointCopiesNoUnchangedTable(t *testing.T) {
	s := newFixture(t).s
	if n := testing.AllocsPerRun(10, func() { s.savepoint() }); n >= float64(len(s.written)) {
		t.Errorf("%v allocations for %d tables", n, len(s.written))
	}
}
