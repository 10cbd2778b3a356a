package replica

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func (x *fixture) findCorruptionAt(at id.Offset) {
	x.Faults.recordCorruption("test", x.store.log, &log.CorruptError{Offset: at, Cause: errDisk})
}

func TestSegmentWithCorruptionIsSealed(t *testing.T) {
	segments := func(x *fixture) int { return len(x.store.log.SegmentRanges()) }
	findTwice := func(x *fixture) {
		x.findCorruptionAt(1)
		x.write(5, 6)
		x.findCorruptionAt(5)
	}
	runScenariosFrom(t, newFollower, segments, []scenario[int]{
		{"the first corruption", func(x *fixture) { x.findCorruptionAt(1) }, 2},
		{"a follower truncates later corruption anyway", findTwice, 2},
		{"a leader may have the only copy of what follows it", func(x *fixture) {
			x.leadIn(6)
			x.findCorruptionAt(1)
			x.write(6, 6)
			x.findCorruptionAt(5)
		}, 3},
		{"a leader meets the same corruption again", func(x *fixture) {
			x.leadIn(6)
			x.flipBit(1)
			x.findCorruptionAt(1)
			x.write(6, 6)
			x.findCorruptionAt(1)
		}, 2},
	})
}

func TestReplicaFailsIfACorruptSegmentCannotBeSealed(t *testing.T) {
	x := newFollower(t)
	x.writeUnsynced(3, 5)
	x.failOn(vfs.OpSync, ".log")
	x.findCorruptionAt(1)
	if x.lead.role != Failed {
		t.Errorf("the replica is %v, want it failed", x.lead.role)
	}
}

// verifyAll answers a follower's request as a leader with an intact log.
func verifyAll(context.Context, id.BrokerID, string, []byte) ([]byte, error) {
	return binary.Append(nil, binary.BigEndian, log.All)
}

func newCorruptFollower(t *testing.T) *fixture {
	x := newFollower(t)
	x.integrity.found(2)
	x.changeRow(ledBy(2, 5, 2, 3))
	x.env.Call = verifyAll
	return x
}

func TestCorruptFollowerTruncatesOnlyWhatNothingReliesOn(t *testing.T) {
	type result struct {
		extent
		checkpointed logdir.Span
	}
	observe := func(x *fixture) result {
		x.appendMu.Lock()
		x.Repair.begin()
		x.appendMu.Unlock()
		x.env.Wait()
		return result{x.extent(), x.checkpointed()}
	}
	after := func(step func(*fixture)) func(*fixture) {
		return func(x *fixture) {
			step(x)
			x.startBackground()
		}
	}
	becomeEligible := func(x *fixture) { x.changeRow(func(p *state.Partition) { p.Eligible = []id.BrokerID{1} }) }
	unchanged := result{extent{end: 4}, logdir.Span{End: 4}}
	loss := logdir.Span{End: 4, Lost: true}
	runScenariosFrom(t, newCorruptFollower, observe, []scenario[result]{
		{"the leader has verified the range", after(nothing), result{extent{end: 2}, loss}},
		{"after an unclean election", after((*fixture).afterUncleanElection), result{extent{0, 2, true}, loss}},
		{"the follower is electable", after(becomeEligible), unchanged},
		{"the leader has changed", after(func(x *fixture) { x.changeRow(ledBy(3, 6, 2, 3)) }), unchanged},
		{"it becomes electable during the check", after(func(x *fixture) {
			x.env.Call = func(ctx context.Context, to id.BrokerID, method string, req []byte) ([]byte, error) {
				becomeEligible(x)
				return verifyAll(ctx, to, method, req)
			}
		}), unchanged},
		{"the broker stops before the leader has responded", func(x *fixture) {
			x.env.Call = func(context.Context, id.BrokerID, string, []byte) ([]byte, error) { return nil, errPeer }
			x.startCanceledBackground()
		}, unchanged},
		{"the loss cannot be checkpointed", after(func(x *fixture) {
			x.failOn(vfs.OpSync, logdir.EndsFile)
		}), unchanged},
	})
}

func TestFollowerLooksForEarlierCorruptionBeforeItTruncates(t *testing.T) {
	var stopping bool
	setup := func(t *testing.T) *fixture {
		stopping = false
		return newCorruptFollower(t)
	}
	observe := func(x *fixture) id.Offset {
		ctx, cancel := context.WithCancel(x.t.Context())
		defer cancel()
		if stopping {
			cancel()
		}
		x.Repair.awaitCheck(ctx, x.Repair.due())
		return x.integrity.corruptFrom
	}
	runScenariosFrom(t, setup, observe, []scenario[id.Offset]{
		{"there is some", func(x *fixture) { x.flipBit(1) }, 1},
		{"the broker is stopping", func(x *fixture) {
			x.flipBit(1)
			stopping = true
		}, 2},
		{"the log now ends before the corruption", func(x *fixture) {
			_, err := x.store.log.TruncateTo(1)
			x.must(err)
		}, 2},
	})
}

func TestLeaderVerifiesOnlyWhatItCanRead(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.must(x.store.log.Retention().SetLogStart(1, 0))
	x.flipBit(2)
	for at, want := range []id.Offset{1, 2, 2, 4, log.All, log.All} {
		got, err := x.Repair.Verify(5, id.Offset(at), nil)
		if got != want || err != nil {
			t.Errorf("from offset %d: got %d, %v; want %d", at, got, err, want)
		}
	}
}

func TestScanForCorruptionEndsWithTheBroker(t *testing.T) {
	observe := func(x *fixture) id.Offset {
		x.flipBit(2)
		_, err := x.Repair.findCorruption(x.store.log, 0)
		x.must(err)
		x.env.Wait()
		return x.integrity.corruptFrom
	}
	runScenariosFrom(t, newFollower, observe, []scenario[id.Offset]{
		{"it runs", (*fixture).startBackground, 2},
		{"it is stopping", (*fixture).startCanceledBackground, -1},
	})
}

func TestOperatorsRepairLeavesAloneWhatOthersCanRepair(t *testing.T) {
	type result struct{ corrupt, refused bool }
	observe := func(x *fixture) result {
		x.startBackground()
		req := adminapi.RepairRequest{Force: true, Drop: []adminapi.OffsetRange{{First: 2, Last: 2}}}
		res, err := x.Repair.DropCorrupt(x.t.Context(), req)
		x.env.Wait()
		if res.SetAside != "" {
			x.t.Error("the segment was rewritten")
		}
		return result{res.Corrupt, err != nil}
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[result]{
		{"an intact log", nothing, result{}},
		{"another replica is in sync", func(x *fixture) {
			x.flipBit(2)
			x.findCorruptionAt(2)
		}, result{true, true}},
	})
}

func TestSalvageAsksEachUnreachableReplicaOnce(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.fenceBroker(3, false)
	var called []id.BrokerID
	x.env.Call = func(_ context.Context, to id.BrokerID, _ string, _ []byte) ([]byte, error) {
		called = append(called, to)
		return nil, errPeer
	}
	s := salvage{meta: &x.Meta}
	s.copies(t.Context(), 0, 1)
	s.copies(t.Context(), 2, 3)
	if !slices.Equal(called, []id.BrokerID{2}) || !slices.Equal(s.unasked, []id.BrokerID{2, 3}) {
		t.Errorf("called %v and gave up on %v, want [2] and [2 3]", called, s.unasked)
	}
}

func TestDryRunOfARepairChangesNoRecord(t *testing.T) {
	x := newFixture(t)
	x.write(3, 4)
	x.update(ledBy(1, 5, 1))
	x.flipBit(2)
	x.findCorruptionAt(2)
	x.startBackground()
	res, err := x.Repair.DropCorrupt(t.Context(), adminapi.RepairRequest{DryRun: true, Force: true})
	x.env.Wait()
	if err != nil || !slices.Equal(res.Drop, []adminapi.OffsetRange{{First: 2, Last: 2}}) || !x.integrity.corrupt() {
		t.Errorf("got %+v, %v with corrupt = %v; want a plan for offset 2", res, err, x.integrity.corrupt())
	}
}

func TestCorruptFollowerThatTheISRNeedsNamesItsRemedy(t *testing.T) {
	namesMinISR := func(x *fixture) bool {
		x.configure(func(c *TopicConfig) { c.MinISR = 2 })
		x.findCorruptionAt(1)
		return strings.Contains(x.Status().Problem.Error(), "min.insync.replicas=1 ")
	}
	runScenariosFrom(t, newFollower, namesMinISR, []scenario[bool]{
		{"the ISR is at its minimum", func(x *fixture) { x.update(ledBy(2, 6, 1, 2)) }, true},
		{"the ISR can spare it", func(x *fixture) { x.update(ledBy(2, 6, 1, 2, 3)) }, false},
		{"it has left the ISR", func(x *fixture) { x.update(ledBy(2, 6, 2, 3)) }, false},
		{"it leads", func(x *fixture) { x.update(ledBy(1, 6, 1, 2)) }, false},
	})
}

func TestRepairIsDueOnlyForACorruptFollower(t *testing.T) {
	observe := func(x *fixture) bool { return x.Repair.due() != truncation{} }
	runScenariosFrom(t, newCorruptFollower, observe, []scenario[bool]{
		{"it is corrupt", nothing, true},
		{"it is not", func(x *fixture) { x.integrity.clearCorruption() }, false},
		{"it has failed", func(x *fixture) { x.Faults.fail("write", errDisk) }, false},
	})
}

func TestRepairBeginsWithTheRowThatAllowsIt(t *testing.T) {
	for _, epoch := range []id.LeaderEpoch{5, 6} {
		x := newFollower(t)
		x.integrity.found(2)
		x.env.Call = verifyAll
		x.startBackground()
		x.update(ledBy(2, epoch, 2, 3))
		x.env.Wait()
		if end := x.store.log.LogEnd(); end != 2 {
			t.Errorf("in leader epoch %d, the log ends at %d, want 2", epoch, end)
		}
	}
}
