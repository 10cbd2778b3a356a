package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// newLeaderWithRecords returns a leader in epoch 5, whose ISR has the offsets up to 4 of leader epoch 3.
func newLeaderWithRecords(t *testing.T) *fixture {
	x := newFixture(t)
	x.write(3, 4)
	x.leadIn(5)
	return x
}

// emptyLogAt is the position of a follower that has no record to compare.
func (x *fixture) emptyLogAt(offset id.Offset) *replication.Position {
	return &replication.Position{
		Epoch: x.lead.epoch, Offset: offset, LogStart: offset, LastEpoch: -1, MaxBytes: 1 << 20,
	}
}

func TestOnlyAMatchingPositionCountsAsProgress(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.write(5, 6)
		return x
	}
	fetchWith := func(change func(*replication.Position)) func(*fixture) {
		return func(x *fixture) {
			pos := x.positionAt(6)
			change(pos)
			x.fetchedBy(2, pos)
		}
	}
	progress := func(x *fixture) id.Offset { return x.lead.followers.progress[2].End }
	runScenariosFrom(t, setup, progress, []scenario[id.Offset]{
		{"it matches", fetchWith(func(*replication.Position) {}), 6},
		{"it has more of an earlier epoch", fetchWith(func(p *replication.Position) { p.LastEpoch = 3 }), 4},
		{"its last batch differs", fetchWith(func(p *replication.Position) { p.Tail.End = 6 }), 4},
		{"its empty log starts above the leader's end", func(x *fixture) { x.fetchedBy(2, x.emptyLogAt(7)) }, 4},
		{"its empty log skips records", func(x *fixture) {
			x.leased = false // so that the follower does not rejoin the ISR at once
			x.update(ledBy(1, 5, 1, 3))
			x.fetchedBy(2, x.emptyLogAt(6))
		}, 4},
		{"its empty log starts where the leader's does", func(x *fixture) {
			x.must(x.store.log.Retention().SetLogStart(6, 0))
			x.update(ledBy(1, 5, 1, 3))
			x.fetchedBy(2, x.emptyLogAt(6))
		}, 6},
		{"the fetch was overtaken", func(x *fixture) {
			late := x.fetchFrom(2)
			late.Sent--
			x.must(x.RecordFetch(new(Subscription), late, x.positionAt(6), x.clock.boot))
		}, 4},
	})
}

func TestResponseToAFollower(t *testing.T) {
	type result struct {
		records       bool
		highWatermark id.Offset
		err           error
	}
	var pos *replication.Position
	var left int
	var first bool
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		pos = x.positionAt(2)
		left = 1 << 20
		first = false
		return x
	}
	observe := func(x *fixture) result {
		out := replication.NewResponse(x.Key())
		_, err := x.ReadForFollower(x.fetchFrom(2), pos, &out, left, first, new(time.Duration))
		return result{len(out.Records) > 0, out.HighWatermark, sentinel(err)}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"records", nothing, result{true, 4, nil}},
		{"the response is full", func(*fixture) { left = 0 }, result{false, 4, nil}},
		{"its first batch is sent whatever the limit", func(*fixture) {
			left = 0
			first = true
		}, result{true, 4, nil}},
		{"an empty log above the leader's end", func(x *fixture) {
			pos = x.emptyLogAt(5)
		}, result{false, -1, errcode.ErrOffsetOutOfRange}},
		{"a high watermark below the inherited records is withheld", func(x *fixture) {
			x.write(5, 6)
			x.update(ledBy(1, 6, 1, 2, 3))
			pos.Epoch = 6
		}, result{true, -1, nil}},
		{"the leader is deposed during the read", func(x *fixture) {
			x.dropCache()
			x.fault = func(vfs.Op) error {
				x.changeRow(ledBy(2, 6, 1, 2, 3))
				return nil
			}
		}, result{false, -1, errcode.ErrFencedLeaderEpoch}},
	})
}

func TestNeedsDisk(t *testing.T) {
	var hasSpace bool
	var pos *replication.Position
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.dropCache()
		hasSpace = true
		pos = x.positionAt(2)
		return x
	}
	runScenariosFrom(t, setup, func(x *fixture) bool { return NeedsDisk(x.Replica, pos, hasSpace) }, []scenario[bool]{
		{"old records", nothing, true},
		{"a full response", func(*fixture) { hasSpace = false }, false},
		{"no records", func(x *fixture) { pos = x.positionAt(4) }, false},
		{"no log", (*fixture).loseLog, false},
	})
}

// subscribe adds the replica to a follower's session, whose latest fetch is now.
func (x *fixture) subscribe(b id.BrokerID) *Subscription {
	sub := &Subscription{Changes: new(Changes), Heartbeat: new(Heartbeat)}
	x.Subscribe(sub)
	x.set.Beat(sub.Heartbeat, x.fetchFrom(b), x.clock.boot)
	return sub
}

// idle lets a follower's heartbeat stand in for its fetches.
func (x *fixture) idle(b id.BrokerID) *Subscription {
	sub := x.subscribe(b)
	if !x.TryIdle(sub, x.positionAt(x.store.log.LogEnd())) {
		x.t.Fatalf("broker %d is not idle", b)
	}
	return sub
}

func TestOnlyACaughtUpFollowerBecomesIdle(t *testing.T) {
	var from id.BrokerID
	var offset id.Offset
	setup := func(t *testing.T) *fixture {
		from = 2
		offset = 4
		return newLeaderWithRecords(t)
	}
	observe := func(x *fixture) bool { return x.TryIdle(x.subscribe(from), x.positionAt(offset)) }
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"it has the whole log", nothing, true},
		{"it is no replica", func(*fixture) { from = 4 }, false},
		{"the leader is deposed", func(x *fixture) { x.changeRow(ledBy(2, 6, 1, 2, 3)) }, false},
		{"it has restarted", func(x *fixture) { x.register(2, "second") }, false},
		{"it now reports less", func(*fixture) { offset = 3 }, false},
		{"the log has grown", func(x *fixture) { x.writeUnsynced(5, 5) }, false},
	})
}

func TestHeartbeatRenewsTheLeaseOnlyForAnIdleFollower(t *testing.T) {
	var sub *Subscription
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.update(ledBy(1, 1, 1, 2))
		x.fetchedBy(2, x.positionAt(0))
		sub = x.idle(2)
		x.leased = false
		return x
	}
	observe := func(x *fixture) bool {
		f := x.fetchFrom(2)
		f.Stamp = x.clock.boot
		f.Stamped = true
		x.set.Beat(sub.Heartbeat, f, x.clock.boot)
		return x.lead.holdsLease(x.clock.boot)
	}
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"it is idle", nothing, true},
		{"it was woken", func(x *fixture) { x.lead.followers.wake() }, false},
		{"it has restarted since it stated its position", func(x *fixture) { x.register(2, "second") }, false},
	})
}

func TestHeartbeatWithoutAStampIsOverdueWithoutTheBrokerLease(t *testing.T) {
	x := newLeader(t)
	sub := x.idle(2)
	x.leased = false
	const justBooted = lease.Duration / 2 // the zero Stamp would not have expired yet
	for _, stamped := range []bool{false, true} {
		f := x.fetchFrom(2)
		f.Stamped = stamped
		x.set.Beat(sub.Heartbeat, f, justBooted)
		if got := x.set.overdue(sub.Heartbeat, justBooted); got == stamped {
			t.Errorf("with Stamped = %v, overdue = %v", stamped, got)
		}
	}
}

func TestLeaderWithPendingWorkIsStillChecked(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.idle(2)
		x.idle(3)
		return x
	}
	change := func(f func(*state.Partition)) func(*fixture) { return func(x *fixture) { x.changeRow(f) } }
	runScenariosFrom(t, setup, func(x *fixture) bool { return x.quiescentLocked(x.clock.boot) }, []scenario[bool]{
		{"nothing is pending", nothing, true},
		{"the row is unclean", change(func(p *state.Partition) { p.Unclean = true }), false},
		{"the row is unsure", change(func(p *state.Partition) { p.Unsure = true }), false},
		{"the row needs grace", change(func(p *state.Partition) { p.GraceNeeded = true }), false},
		{"an earlier leader's lease lasts", func(x *fixture) {
			x.update(func(p *state.Partition) {
				p.LeaderEpoch++
				p.GraceNeeded = true
				p.ISR = []id.BrokerID{1}
			})
			x.update(func(p *state.Partition) { p.GraceNeeded = false })
		}, false},
		{"a member is not idle", func(x *fixture) { x.lead.followers.wake() }, false},
		{"an idle follower has yet to join the ISR", func(x *fixture) {
			x.leased = false
			x.update(ledBy(1, 5, 1, 2))
		}, false},
		{"a deletion is not agreed", func(x *fixture) { x.logStart.raise(2, "test") }, false},
		{"records are not committed", func(x *fixture) { x.writeUnsynced(5, 5) }, false},
	})
}

func TestNewLeaderWaitsOnlyForLeasesThatMayLast(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.update(func(p *state.Partition) {
			p.Replicas = []id.BrokerID{1, 2, 9} // broker 9 has never registered
			p.ISR = []id.BrokerID{1, 2}
			p.LeaderEpoch = 1
			p.GraceNeeded = true
		})
		return x
	}
	observe := func(x *fixture) string {
		x.set.BrokersChanged(x.state.View())
		return fmt.Sprint(x.set.WaitsFor())
	}
	runScenariosFrom(t, setup, observe, []scenario[string]{
		{"broker 2 is live", nothing, "[2 9]"},
		{"it is fenced", func(x *fixture) { x.fenceBroker(2, false) }, "[2 9]"},
		{"it has shut down", func(x *fixture) { x.fenceBroker(2, true) }, "[9]"},
		{"it has restarted", func(x *fixture) { x.register(2, "second") }, "[9]"},
		{"its process has exited", func(x *fixture) { x.set.ProvenDead(2, x.env.BrokerEpoch(2)) }, "[9]"},
		{"an earlier process of it has", func(x *fixture) { x.set.ProvenDead(2, x.env.BrokerEpoch(2)-1) }, "[2 9]"},
		{"this replica follows by now", func(x *fixture) { x.update(ledBy(2, 2, 1, 2)) }, "[]"},
	})
}

func TestSyncSkipsAReplicaWithoutALog(t *testing.T) {
	x := newLeader(t)
	x.loseLog()
	x.env.UnsyncedAcks = true
	x.flush.request()
	Sync([]*Replica{x.Replica})
	err := x.flush.sync()
	if err != errcode.ErrNotLeader {
		t.Errorf("got %v, want %v", err, errcode.ErrNotLeader)
	}
}

func TestSharedSyncCountsOnlyForTheRecordsThatItCovers(t *testing.T) {
	for _, c := range []struct {
		name             string
		covers, succeeds bool
		synced           id.Offset
	}{
		{"it covers the log", true, true, 5},
		{"it does not", false, true, 4},
		{"it fails", true, false, 4},
	} {
		x := newLeaderWithRecords(t)
		x.writeUnsynced(5, 5)
		rest := syncTogether([]*Replica{x.Replica}, func(*log.Log) bool { return c.covers }, func() bool {
			x.writeUnsynced(5, 6) // too late for this sync
			return c.succeeds
		})
		needsOwnSync := len(rest) > 0
		if got := x.store.log.SyncedEnd(); got != c.synced || needsOwnSync != (c.synced == 4) {
			t.Errorf("%s: synced up to %d, want %d; needs its own sync: %v", c.name, got, c.synced, needsOwnSync)
		}
	}
}

func TestSyncThatIsRequestedDuringAnotherFollowsIt(t *testing.T) {
	x := newLeaderWithRecords(t)
	s := x.store.syncer
	x.writeUnsynced(5, 5)
	x.fault = func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			x.fault = nil
			s.round([]*Replica{x.Replica})
		}
		return nil
	}
	s.round([]*Replica{x.Replica})
	s.running.Wait()
	queued := s.queued.Take()
	if len(queued) != 1 {
		t.Errorf("got the queue %v, want the replica in it", queued)
	}
}

func TestFollowerThatMissedTombstonesIsRebuiltOnceItIsNotElectable(t *testing.T) {
	type result struct {
		records, truncates      bool
		deletesFrom, replacedBy id.Offset
	}
	var offset id.Offset
	setup := func(t *testing.T) *fixture {
		x := newFixture(t)
		x.write(3, 4)
		x.must(x.store.log.FilledFrom(3, 3))
		x.update(ledBy(1, 5, 1, 2, 3))
		offset = 2
		return x
	}
	observe := func(x *fixture) result {
		out := replication.NewResponse(x.Key())
		pos := x.positionAt(offset)
		x.fetchedBy(2, pos)
		_, err := x.ReadForFollower(x.fetchFrom(2), pos, &out, 1<<20, true, new(time.Duration))
		x.must(err)
		return result{len(out.Records) > 0, out.Diverging.Epoch >= 0, out.DeletesFrom, out.ReplacedBy}
	}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it is electable", nothing, result{false, false, -1, -1}},
		{"it is not", func(x *fixture) { x.update(ledBy(1, 5, 1, 3)) }, result{false, true, 3, -1}},
		{"it copies the log from its start", func(*fixture) { offset = 0 }, result{true, false, 3, 3}},
		{"it has missed none", func(*fixture) { offset = 3 }, result{true, false, -1, -1}},
	})
}

func TestLeaderReportsWhereAFollowerDiverges(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.write(5, 6)
	end := func(epoch id.LeaderEpoch, at id.Offset) replication.EpochEnd {
		return replication.EpochEnd{Epoch: epoch, End: at}
	}
	for _, c := range []struct {
		name      string
		own, want replication.EpochEnd
		wrongTail bool
	}{
		{"it matches", end(3, 4), end(-1, -1), false},
		{"it has more of an epoch", end(3, 5), end(3, 4), false},
		{"it has a later epoch", end(7, 9), end(5, 6), false},
		{"its last batch differs", end(5, 6), end(5, 5), true},
	} {
		pos := x.positionAt(c.own.End)
		pos.LastEpoch = c.own.Epoch
		if c.wrongTail {
			pos.Tail = replication.Tail{End: c.own.End, Sum: x.store.log.LastBatch().Sum + 1}
		}
		out := replication.NewResponse(x.Key())
		_, err := x.ReadForFollower(x.fetchFrom(2), pos, &out, 1<<20, true, new(time.Duration))
		matches, _ := MatchesTail(x.Replica, pos)
		if out.Diverging != c.want || err != nil || matches == c.wrongTail {
			t.Errorf("%s: got %v, %v and a matching tail: %v; want %v", c.name, out.Diverging, err, matches, c.want)
		}
	}
}

func TestNewLeaderSyncsWhatItInherits(t *testing.T) {
	x := newFollower(t)
	x.writeUnsynced(5, 6)
	x.leadIn(6)
	before := x.store.hw
	x.runQueuedSyncs()
	if before != 4 || x.store.hw != 6 {
		t.Errorf("got the high watermark %d before the sync and %d after it, want 4 and 6", before, x.store.hw)
	}
}

func TestSharedSyncDoesNotCountForATruncatedLog(t *testing.T) {
	x := newFollower(t)
	x.writeUnsynced(3, 6)
	rest := syncTogether([]*Replica{x.Replica}, func(*log.Log) bool { return true }, func() bool {
		_, err := x.store.log.TruncateTo(4)
		x.must(err)
		x.writeUnsynced(5, 6)
		return true
	})
	if len(rest) != 1 {
		t.Error("the replica is not synced again")
	}
}

func TestFetchOfAnotherEpochOrBrokerIsRejected(t *testing.T) {
	x := newLeaderWithRecords(t)
	x.write(5, 6)
	for _, c := range []struct {
		from  id.BrokerID
		epoch id.LeaderEpoch
		want  error
	}{
		{2, 0, errcode.ErrFencedLeaderEpoch},
		{2, 4, errcode.ErrFencedLeaderEpoch},
		{2, 6, errcode.ErrUnknownLeaderEpoch},
		{4, 5, errcode.ErrUnknownTopicOrPartition},
	} {
		pos := x.positionAt(6)
		pos.Epoch = c.epoch
		err := x.RecordFetch(new(Subscription), x.fetchFrom(c.from), pos, x.clock.boot)
		if end := x.lead.followers.progress[2].End; sentinel(err) != c.want || end != 4 {
			t.Errorf("%+v: got %v and progress up to %d", c, err, end)
		}
	}
}

func TestFollowerIsResetUnlessItContinuesTheLog(t *testing.T) {
	type result struct {
		err                   error
		logStart, firstRecord id.Offset
		epochBefore           id.LeaderEpoch
	}
	var pos *replication.Position
	setup := func(t *testing.T) *fixture { // the leader has the offsets from 2 to 6, and broker 2 is not electable
		x := newFixture(t)
		x.write(3, 6)
		x.must(x.store.log.Retention().SetLogStart(2, 0))
		x.update(ledBy(1, 5, 1, 3))
		return x
	}
	observe := func(x *fixture) result {
		out := replication.NewResponse(x.Key())
		_, err := x.ReadForFollower(x.fetchFrom(2), pos, &out, 1<<20, true, new(time.Duration))
		first := id.Offset(-1)
		if len(out.Records) > 0 {
			first = record.Batch(out.Records).BaseOffset()
		}
		return result{sentinel(err), out.LogStart, first, out.EpochBefore}
	}
	empty := func(at id.Offset, change func(*fixture)) func(*fixture) {
		return func(x *fixture) {
			pos = x.emptyLogAt(at)
			change(x)
		}
	}
	knowsEpoch := func(*fixture) { pos.LastEpoch = 3 }
	reset := result{errcode.ErrOffsetOutOfRange, 2, -1, 3}
	runScenariosFrom(t, setup, observe, []scenario[result]{
		{"it ends below the log start", empty(1, knowsEpoch), reset},
		{"it ends at the log start", empty(2, knowsEpoch), result{nil, 2, 2, -1}},
		{"it is empty there", empty(2, nothing), result{nil, 2, 2, 3}},
		{"it is empty above the log start", empty(3, nothing), reset},
		{"but knows its last epoch", empty(3, knowsEpoch), result{nil, 2, 3, -1}},
		{"which is epoch 0", func(x *fixture) {
			x.must(x.reset(x.store.log, 2))
			x.write(0, 6)
			pos = x.emptyLogAt(3)
			pos.LastEpoch = 0
		}, result{nil, 2, 3, -1}},
		{"but has records without an epoch", empty(3, func(*fixture) { pos.LogStart = 2 }), result{nil, 2, 3, 3}},
		{"but is electable", empty(3, func(x *fixture) { x.update(ledBy(1, 5, 1, 2, 3)) }), result{nil, 2, 3, 3}},
		{"but the leader is deleting up to there", empty(3, func(x *fixture) {
			x.must(x.Retention.RaiseLogStart(3, "test"))
		}), result{nil, 3, 3, 3}},
		{"it has unsynced records", func(x *fixture) {
			pos = x.positionAt(3)
			pos.Received = 5
		}, result{nil, 2, 5, -1}},
		{"its disk is full", func(x *fixture) {
			pos = x.positionAt(3)
			pos.MaxBytes = 0
		}, result{nil, 2, -1, -1}},
		{"the next batch is corrupt", func(x *fixture) {
			pos = x.positionAt(3)
			x.flipBit(3)
		}, result{errcode.ErrStorage, 2, -1, -1}},
	})
}

func TestFetchIsSettledOnlyWithTheWholeCommittedLog(t *testing.T) {
	var offset id.Offset
	observe := func(x *fixture) bool {
		out := replication.NewResponse(x.Key())
		settled, err := x.ReadForFollower(x.fetchFrom(2), x.positionAt(offset), &out, 1<<20, true, new(time.Duration))
		x.must(err)
		return settled
	}
	fetchAt := func(at, logEnd id.Offset) func(*fixture) {
		return func(x *fixture) {
			offset = at
			if logEnd > 4 {
				x.write(5, logEnd)
			}
		}
	}
	runScenariosFrom(t, newLeaderWithRecords, observe, []scenario[bool]{
		{"it has both", fetchAt(4, 4), true},
		{"it lacks records", fetchAt(4, 6), false},
		{"its records are not committed", fetchAt(6, 6), false},
	})
}

func TestIdleFollowerIsWokenByWhatItMustFetch(t *testing.T) {
	var sub *Subscription
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		sub = x.idle(2)
		return x
	}
	observe := func(*fixture) (woken bool) { return !sub.isIdle() && len(sub.Changes.Peek()) == 1 }
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"another follower's fetch", func(x *fixture) { x.fetchedBy(3, x.positionAt(4)) }, false},
		{"a batch", func(x *fixture) { x.must(x.produceOne(0)) }, true},
		{"a marker", func(x *fixture) {
			_, err := x.appendMarkers(log.Marker{ProducerID: 7})
			x.must(err)
		}, true},
		{"a mirrored batch", func(x *fixture) {
			x.lead.tenure.mirrored = true
			x.must(x.Mirror.Append(5, x.batches(3, 4, 5)))
		}, true},
		{"a deletion", func(x *fixture) { x.must(x.Retention.RaiseLogStart(2, "test")) }, true},
		{"a reassignment", func(x *fixture) {
			x.update(func(p *state.Partition) { p.Replicas = []id.BrokerID{1, 2, 3, 4} })
		}, true},
		{"the end of the tenure", func(x *fixture) { x.followIn(6) }, true},
	})
}

func TestTickSkipsOnlyAReplicaThatWaitsForNothing(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newLeaderWithRecords(t)
		x.idle(2)
		x.idle(3)
		return x
	}
	observe := func(x *fixture) (active bool) {
		for range ticksAfterChange + 1 {
			x.set.Tick(x.clock.boot, nil)
		}
		return slices.Contains(x.set.Active(), x.Replica)
	}
	following := func(then func(*fixture)) func(*fixture) {
		return func(x *fixture) {
			x.followIn(6)
			then(x)
		}
	}
	runScenariosFrom(t, setup, observe, []scenario[bool]{
		{"a leader with idle followers", nothing, false},
		{"only one of them is idle", func(x *fixture) { x.Unsubscribe(x.lead.followers.subscriptions[1]) }, true},
		{"the other is not electable", func(x *fixture) {
			x.Unsubscribe(x.lead.followers.subscriptions[1])
			x.fenceBroker(3, false)
			x.update(ledBy(1, 5, 1, 2))
		}, false},
		{"an idle member asks to leave", func(x *fixture) {
			x.configure(func(conf *TopicConfig) { conf.MinISR = 3 })
			x.reportDamaged(2, 4)
		}, true},
		{"an ISR change was rejected", func(x *fixture) {
			x.lead.settleISR(x.lead.isr.begin(isrChange{}), false)
		}, true},
		{"the lease is lost", func(x *fixture) { x.leased = false }, true},
		{"a follower", following(nothing), false},
		{"its log has failed", following(func(x *fixture) { x.Faults.fail("write", errDisk) }), true},
		{"its log cannot be reopened", following((*fixture).loseLog), true},
		{"a write was rejected", following(func(x *fixture) { x.Faults.recordWriteError(errDisk) }), true},
		{"it has lost records", following(func(x *fixture) { x.integrity.opened(9) }), true},
		{"the metadata was lost", following(func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.MetadataLost = true })
		}), true},
		{"a closed replica", func(x *fixture) {
			x.integrity.found(1)
			x.set.StopServing()
		}, false},
	})
}

// Leader epoch 0 must not be taken for the -1 that means none.
func TestDivergenceInTheFirstLeaderEpochIsTruncated(t *testing.T) {
	leader := newFixture(t)
	leader.write(0, 2)
	leader.write(1, 6)
	leader.leadIn(5)
	follower := newFixture(t)
	follower.write(0, 4)
	follower.write(2, 5)
	follower.followIn(5)
	for range 2 { // one round trip for each of the follower's epochs
		pos, _ := follower.Position(2, 1<<20)
		follower.must(follower.receive(func(res *replication.Response) {
			_, err := leader.ReadForFollower(leader.fetchFrom(2), &pos, res, 1<<20, true, new(time.Duration))
			leader.must(err)
		}))
	}
	if end := follower.store.log.LogEnd(); end != 2 {
		t.Errorf("the follower's log ends at %d, want 2", end)
	}
}

func TestOnlyTheLeaderOfTheEpochReportsADivergence(t *testing.T) {
	x := newLeaderWithRecords(t)
	pos := x.positionAt(4)
	pos.Offset = 9
	x.changeRow(ledBy(2, 6, 1, 2, 3))
	out := replication.NewResponse(x.Key())
	_, err := x.ReadForFollower(x.fetchFrom(2), pos, &out, 1<<20, true, new(time.Duration))
	if sentinel(err) != errcode.ErrFencedLeaderEpoch || out.Diverging.Epoch >= 0 {
		t.Errorf("got %v and the divergence %v", err, out.Diverging)
	}
}
