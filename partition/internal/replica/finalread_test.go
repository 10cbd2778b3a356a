package replica

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// finalRead is a result of ReadFinal. end follows its last record, or is 0 without any.
type finalRead struct {
	end     id.Offset
	settled bool
}

func (x *fixture) readFinal(pos *replication.Position, acknowledgedOnly bool) finalRead {
	batches, settled := x.ReadFinal(*pos, 1<<20, acknowledgedOnly)
	if len(batches) == 0 {
		return finalRead{0, settled}
	}
	return finalRead{log.LastOffset(batches) + 1, settled}
}

func TestFinalFetchReturnsOnlyRecordsThatContinueTheSuccessorsLog(t *testing.T) {
	var pos *replication.Position
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.write(5, 6)
		pos = x.positionAt(4)
		return x
	}
	records, settled, none := finalRead{end: 6}, finalRead{settled: true}, finalRead{}
	runScenariosFrom(t, setup, func(x *fixture) finalRead { return x.readFinal(pos, false) }, []scenario[finalRead]{
		{"it still leads", nothing, records},
		{"it follows the successor", func(x *fixture) { x.followIn(6) }, records},
		{"it has records of a later leader", func(x *fixture) {
			x.followIn(7)
			x.write(7, 8)
		}, records},
		{"it did not lead that epoch", func(x *fixture) {
			x.followIn(6)
			pos.Epoch = 6
		}, records},
		{"it has failed", func(x *fixture) { x.Faults.fail("write", errDisk) }, none},
		{"its log may be incomplete", func(x *fixture) { x.integrity.distrust() }, none},
		{"the successor lacks committed records", func(x *fixture) { pos = x.positionAt(3) }, none},
		{"the successor's log diverges", func(*fixture) {
			pos.Offset = 5
			pos.LastEpoch = 3
		}, none},
		{"the successor has everything", func(x *fixture) { pos = x.positionAt(6) }, settled},
		{"and is followed already", func(x *fixture) {
			pos = x.positionAt(6)
			x.followIn(6)
		}, settled},
		{"but another broker was elected in between", func(x *fixture) {
			pos = x.positionAt(6)
			pos.Epoch = 6
		}, none},
		{"but this replica declined that epoch", func(x *fixture) {
			x.followIn(6)
			x.lead.decline(declinedElection{7, 2})
			x.update(ledBy(1, 7, 1, 2, 3))
			pos = x.positionAt(6)
		}, none},
		{"but this replica only followed in that epoch", func(x *fixture) {
			x.followIn(6)
			x.write(6, 7)
			pos = x.positionAt(7)
		}, none},
	})
}

func TestFinalFetchStopsWritesOnlyInEarlierEpochs(t *testing.T) {
	for requested, want := range map[id.LeaderEpoch]error{4: nil, 5: errcode.ErrNotLeader, 6: errcode.ErrNotLeader} {
		x := newLeaderWithRecords(t)
		pos := x.positionAt(4)
		pos.Epoch = requested
		x.readFinal(pos, false)
		if err := x.produceOne(1); err != want {
			t.Errorf("after a final fetch for epoch %d, the leader of epoch 5 returns %v, want %v", requested, err, want)
		}
	}
}

func TestFencedLeaderGivesOnlyWhatItHasAcknowledged(t *testing.T) {
	for fenced, want := range map[bool]struct {
		end  id.Offset
		held error // the result of the last write once the lease is back
	}{false: {6, nil}, true: {5, errHeld}} {
		x := newLeaderWithRecords(t)
		x.must(x.produceOne(1))
		x.leased = false
		acks, appendErr := x.produce(1, x.batches(0, 0, 1))
		got := x.readFinal(x.positionAt(4), fenced)
		x.leased = true
		x.lead.checkLease(x.clock.boot)
		if err := outcome(acks, appendErr); got.end != want.end || err != want.held {
			t.Errorf("fenced %v: records up to %d, and the held write gets %v; want %v", fenced, got.end, err, want)
		}
	}
}

func TestFinalFetchRecordsCorruption(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.write(5, 6)
	x.flipBit(4)
	got := x.readFinal(x.positionAt(4), false)
	if got != (finalRead{}) || x.integrity.corruptFrom != 4 {
		t.Errorf("got %v and corruption from %d, want nothing and 4", got, x.integrity.corruptFrom)
	}
}
