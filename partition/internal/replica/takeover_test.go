package replica

import (
	"context"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestFinalFetchReturnsOnlyRecordsThatContinueTheSuccessorsLog(t *testing.T) {
	var pos *replication.Position
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.write(5, 6)
		pos = x.positionAt(4)
		return x
	}
	runScenariosFrom(t, setup, func(x *fixture) bool { return x.ReadFinal(*pos, 1<<20) != nil }, []scenario[bool]{
		{"it still leads", nothing, true},
		{"it follows the successor", func(x *fixture) { x.followIn(6) }, true},
		{"it follows a later leader", func(x *fixture) { x.followIn(7) }, false},
		{"it did not lead that epoch", func(x *fixture) {
			x.followIn(6)
			pos.Epoch = 6
		}, false},
		{"it has failed", func(x *fixture) { x.fail("write", errDisk) }, false},
		{"its log may be incomplete", func(x *fixture) { x.repair.distrust() }, false},
		{"the successor lacks committed records", func(x *fixture) { pos = x.positionAt(3) }, false},
		{"the successor has everything", func(x *fixture) { pos = x.positionAt(6) }, false},
		{"the successor's log diverges", func(*fixture) {
			pos.Offset = 5
			pos.LastEpoch = 3
		}, false},
	})
}

func TestFinalFetchRecordsCorruption(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.write(5, 6)
	x.flipBit(4)
	records := x.ReadFinal(*x.positionAt(4), 1<<20)
	if records != nil || x.repair.corruptFrom != 4 {
		t.Errorf("got %d bytes and corruption from %d, want none and 4", len(records), x.repair.corruptFrom)
	}
}

func TestFinalFetchIsOwedOnlyToTheLeaderJustFollowed(t *testing.T) {
	elect := func(epoch id.LeaderEpoch, isr ...id.BrokerID) func(*fixture) {
		return func(x *fixture) { x.fenceWith(ledBy(1, epoch, isr...)) }
	}
	observe := func(x *fixture) id.BrokerID { return x.set.Predecessor(x.Replica, x.Row()) }
	runScenariosFrom(t, newFollower, observe, []scenario[id.BrokerID]{
		{"it succeeds its leader", elect(6, 1, 2, 3), 2},
		{"another broker does", func(x *fixture) { x.fenceWith(ledBy(3, 6, 1, 2, 3)) }, id.NoBroker},
		{"it has missed an epoch", elect(7, 1, 2, 3), id.NoBroker},
		{"the predecessor has left the ISR", elect(6, 1, 3), id.NoBroker},
		{"its log may be incomplete", func(x *fixture) {
			x.repair.distrust()
			elect(6, 1, 2, 3)(x)
		}, id.NoBroker},
	})
}

func TestSuccessorStoresTheFinalRecordsOrDeclines(t *testing.T) {
	type result struct {
		end      id.Offset
		declined bool
	}
	observe := func(x *fixture) result {
		x.appendFinal(x.store.log, replication.EpochEnd{Epoch: 3, End: 4}, x.batches(5, 4, 6))
		return result{x.store.log.LogEnd(), x.lead.declined.is(6)}
	}
	runScenariosFrom(t, newFollower, observe, []scenario[result]{
		{"they are stored", nothing, result{6, false}},
		{"the regular fetcher was quicker", func(x *fixture) { x.write(5, 5) }, result{5, false}},
		{"the disk is full", func(x *fixture) { x.freeBytes = 1 }, result{4, true}},
		{"the write fails", func(x *fixture) { x.failOn(vfs.OpWriteAt, ".log") }, result{4, true}},
	})
}

func TestFinalFetchIsRepeatedWhileAnyLogGrows(t *testing.T) {
	x := newFollower(t)
	second := x.openPartition("t", testTopic, 1)
	second.Update(x.state.View(), &state.Partition{Leader: 2, LeaderEpoch: 5, Epoch: 1}, second.Config(), false)
	x.env.Call = func(context.Context, id.BrokerID, string, []byte) ([]byte, error) {
		grows := replication.NewResponse(x.Key())
		if end := x.store.log.LogEnd(); end < 6 {
			grows.Records = x.batches(5, end, end+1)
		}
		res := peerwire.Response{Partitions: []replication.Response{grows, replication.NewResponse(second.Key())}}
		return res.Message().AppendTo(nil), nil
	}
	x.set.FetchFromPredecessor(t.Context(), 2, []*Replica{x.Replica, second})
	if end := x.store.log.LogEnd(); end != 6 {
		t.Errorf("the log ends at %d, want 6", end)
	}
}

func TestSuccessorReceivesItsPredecessorsLastRecords(t *testing.T) {
	predecessor := newLeaderWithRecords(t)
	predecessor.must(predecessor.produceOne(1))
	x := newFollower(t)
	x.env.Call = func(_ context.Context, _ id.BrokerID, _ string, payload []byte) ([]byte, error) {
		req, err := peerwire.ReadRequest(payload)
		x.must(err)
		var res peerwire.Response
		for _, pos := range req.Positions {
			part := replication.NewResponse(pos.Key)
			part.Records = predecessor.ReadFinal(pos, 1<<20)
			res.Partitions = append(res.Partitions, part)
		}
		return res.Message().AppendTo(nil), nil
	}
	x.set.FetchFromPredecessor(t.Context(), 2, []*Replica{x.Replica})
	late := predecessor.produceOne(1)
	if end := x.store.log.LogEnd(); end != 5 || late != errcode.ErrNotLeader {
		t.Errorf("the log ends at %d, and a later write got %v; want 5 and %v", end, late, errcode.ErrNotLeader)
	}
}
