package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestWaitEndsWithTheErrorThatExplainsIt(t *testing.T) {
	shrinkTo := func(isr ...id.BrokerID) func(*fixture) {
		return func(x *fixture) { x.update(ledBy(1, 1, isr...)) }
	}
	for _, c := range []struct {
		name      string
		acks      int16
		meanwhile func(*fixture)
		want      error
		took      time.Duration
	}{
		{"acks=all at min.insync.replicas", -1, shrinkTo(1, 2), errcode.ErrRequestTimedOut, time.Millisecond},
		{"acks=all below it", -1, shrinkTo(1), errcode.ErrNotEnoughReplicasAfterAppend, time.Millisecond},
		{"acks=1 outlasts its timeout", 1, func(x *fixture) { x.leased = true }, nil, leasePoll},
		{"acks=1 needs no followers", 1, func(x *fixture) {
			x.changeRow(func(p *state.Partition) { p.Eligible = []id.BrokerID{2} })
			shrinkTo(1)(x)
		}, errcode.ErrRequestTimedOut, 3 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newLeader(t)
			x.leased = false
			a, err := x.produce(c.acks, x.batches(0, 0, 1))
			x.must(err)
			c.meanwhile(x)
			a.Wait(t.Context(), time.Millisecond)
			if got, took := outcome(a, nil), time.Since(a.begun); got != c.want || took != c.took {
				t.Errorf("%s: got %v after %v, want %v after %v", c.name, got, took, c.want, c.took)
			}
		})
	}
}

func TestTimeoutDoesNotLimitTheSyncOfALeaderWithoutFollowers(t *testing.T) {
	const slow = 100 * overduePoll
	syncSlowly := func(x *fixture) { time.AfterFunc(slow-1, x.runQueuedSyncs) }
	for _, c := range []struct {
		name      string
		meanwhile func(*fixture)
		want      error
		took      time.Duration
	}{
		{"a slow sync", syncSlowly, nil, slow - 1},
		{"a sync that the leader has not seen yet", func(x *fixture) {
			_, err := x.store.log.Sync()
			x.must(err)
		}, nil, 0},
		{"the disk hangs", func(x *fixture) {
			time.AfterFunc(slow-1, func() { x.Dir.SetHung(true) })
		}, errcode.ErrRequestTimedOut, slow},
		{"a follower joins", func(x *fixture) { x.update(ledBy(1, 1, 1, 2)) }, errcode.ErrRequestTimedOut, 0},
		{"min.insync.replicas is raised", func(x *fixture) {
			x.configure(func(conf *TopicConfig) { conf.MinISR = 2 })
		}, errcode.ErrNotEnoughReplicasAfterAppend, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newFixture(t)
			x.configure(func(conf *TopicConfig) { conf.MinISR = 1 })
			x.update(ledBy(1, 1, 1))
			a, err := x.produce(-1, x.batches(0, 0, 1))
			x.must(err)
			c.meanwhile(x)
			a.Wait(t.Context(), 0)
			if got, took := outcome(a, nil), time.Since(a.begun); got != c.want || took != c.took {
				t.Errorf("%s: got %v after %v, want %v after %v", c.name, got, took, c.want, c.took)
			}
		})
	}
}

func TestCanceledWaitDoesNotAcknowledge(t *testing.T) {
	x := newLeader(t)
	a, err := x.produce(-1, x.batches(0, 0, 1))
	x.must(err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	a.Wait(ctx, time.Hour)
	if err := a.Result(0, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

func TestWriteIsSettledOnlyOnce(t *testing.T) {
	a := NewAcks(nil, 2, -1)
	first := a.add(0, new(Replica), 1)
	a.add(1, new(Replica), 2)
	a.Seal()
	first.settle(errDisk)
	first.settle(nil)
	if first.err != errDisk || a.Settled() {
		t.Errorf("got %v and settled = %v, want the first result and false", first.err, a.Settled())
	}
}

func TestWriteFailsWithItsFlush(t *testing.T) {
	var a *Acks
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		x.configure(func(conf *TopicConfig) { conf.FlushMessages = 1 })
		var err error
		a, err = x.produce(1, x.batches(0, 0, 1))
		x.must(err)
		return x
	}
	runScenariosFrom(t, setup, func(*fixture) error { return outcome(a, nil) }, []scenario[error]{
		{"the sync that it has queued runs", (*fixture).runQueuedSyncs, nil},
		{"the tenure ends first", func(x *fixture) { x.followIn(2) }, errcode.ErrNotLeader},
		{"the lease is lost before the sync", func(x *fixture) {
			x.leased = false
			x.runQueuedSyncs()
		}, errHeld},
		{"the leader must have been replaced", func(x *fixture) {
			a.begun = a.begun.Add(-MinAckWait)
			x.isolate()
			x.lead.checkLease(x.clock.boot)
		}, errcode.ErrRequestTimedOut},
	})
}

func TestEveryAppendQueuesItsSync(t *testing.T) {
	runScenarios(t, func(x *fixture) id.Offset {
		x.runQueuedSyncs()
		return x.store.log.SyncedEnd()
	}, []scenario[id.Offset]{
		{"a producer's batch", func(x *fixture) {
			x.leadIn(1)
			x.must(x.produceOne(0))
		}, 1},
		{"a marker", func(x *fixture) {
			x.leadIn(1)
			_, err := x.appendMarkers(log.Marker{ProducerID: 7})
			x.must(err)
		}, 1},
		{"a mirrored batch", func(x *fixture) {
			x.mirror()
			x.leadIn(5)
			x.must(x.Mirror.Append(5, x.batches(3, 0, 1)))
		}, 1},
	})
}

func TestFlushIntervalSyncsUnsyncedAcknowledgements(t *testing.T) {
	for name, write := range map[string]func(*fixture){
		"leader": func(x *fixture) {
			x.leadIn(6)
			x.must(x.produceOne(1))
		},
		"follower": func(x *fixture) {
			x.must(x.receive(func(res *replication.Response) { res.Records = x.batches(3, 4, 5) }))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newFollower(t)
			x.env.UnsyncedAcks = true
			x.configure(func(conf *TopicConfig) { conf.FlushAfter = time.Second })
			write(x)
			x.runQueuedSyncs()
			before := x.store.log.SyncedEnd()
			time.Sleep(time.Second)
			synctest.Wait()
			x.runQueuedSyncs()
			if after := x.store.log.SyncedEnd(); before != 4 || after != 5 {
				t.Errorf("%s: synced up to %d before flush.ms and %d after it, want 4 and 5", name, before, after)
			}
		})
	}
}

func TestLowerMinISRReleasesWaitingWrites(t *testing.T) {
	x := newLeader(t)
	a, err := x.produce(-1, x.batches(0, 0, 1))
	x.must(err)
	x.leased = false // so that the followers do not rejoin the ISR
	x.fenceBroker(2, false)
	x.fenceBroker(3, false)
	x.update(ledBy(1, 1, 1))
	x.must(x.flush.sync())
	before := outcome(a, nil)
	x.configure(func(conf *TopicConfig) { conf.MinISR = 1 })
	if after := outcome(a, nil); before != errHeld || after != nil {
		t.Errorf("got %v before the change and %v after it", before, after)
	}
}

func TestSmallerISRReleasesWaitingWrites(t *testing.T) {
	x := newLeader(t)
	a, err := x.produce(-1, x.batches(0, 0, 1))
	x.must(err)
	x.must(x.flush.sync())
	x.fetchedBy(2, x.positionAt(1))
	x.fenceBroker(3, false)
	x.update(ledBy(1, 1, 1, 2))
	if err := outcome(a, nil); err != nil {
		t.Error(err)
	}
}

func TestAcksOneWaitsForAStoppingFollowerUntilItIsNotElectable(t *testing.T) {
	x := newFollower(t)
	x.set.PeerStopping(2, x.env.BrokerEpoch(2))
	x.changeRow(func(p *state.Partition) { p.Eligible = []id.BrokerID{2} })
	x.store.raiseHighWatermark(4)
	x.update(ledBy(1, 6, 1))
	x.leased = false // so that the follower does not rejoin the ISR
	x.fetchedBy(2, x.positionAt(4))
	x.leased = true
	err := x.produceOne(1)
	if got, want := x.pendingProposal(), (proposal{isr: "[1]", clearEligible: true}); err != errHeld || got != want {
		t.Errorf("got %v and the proposal %+v, want a held write and %+v", err, got, want)
	}
}

func TestMarkerWaitsForItsFlush(t *testing.T) {
	x := newFixture(t)
	x.env.UnsyncedAcks = true
	x.configure(func(conf *TopicConfig) {
		conf.FlushMessages = 1
		conf.MinISR = 1
	})
	x.update(ledBy(1, 1, 1))
	a, err := x.appendMarkers(log.Marker{ProducerID: 7})
	x.must(err)
	before := outcome(a, nil)
	x.runQueuedSyncs()
	if after := outcome(a, nil); before != errHeld || after != nil {
		t.Errorf("got %v before the sync and %v after it", before, after)
	}
}

func TestFlushMessagesSyncsWritesThatDoNotWait(t *testing.T) {
	x := newLeader(t)
	x.env.UnsyncedAcks = true
	x.configure(func(conf *TopicConfig) { conf.FlushMessages = 2 })
	for i, want := range []id.Offset{0, 2, 2, 4} {
		x.must(x.produceOne(0))
		x.runQueuedSyncs()
		if got := x.store.log.SyncedEnd(); got != want {
			t.Errorf("synced up to %d after %d writes, want %d", got, i+1, want)
		}
	}
}

func TestFlushTimerRunsAgainForLaterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLeader(t)
		x.env.UnsyncedAcks = true
		x.configure(func(conf *TopicConfig) { conf.FlushAfter = time.Second })
		for range 2 {
			x.must(x.produceOne(0))
			time.Sleep(time.Second)
			synctest.Wait()
			x.runQueuedSyncs()
		}
		if got := x.store.log.SyncedEnd(); got != 2 {
			t.Errorf("synced up to %d, want 2", got)
		}
	})
}

func TestSharedSyncAdvancesTheHighWatermark(t *testing.T) {
	x := newLeader(t)
	x.writeUnsynced(1, 1)
	x.fetchedBy(2, x.positionAt(1))
	x.fetchedBy(3, x.positionAt(1))
	syncTogether([]*Replica{x.Replica}, func(*log.Log) bool { return true }, func() bool { return true })
	if x.store.hw != 1 {
		t.Errorf("got the high watermark %d, want 1", x.store.hw)
	}
}

func TestLogIsSyncedByItselfIfTheJournalDoesNotCoverIt(t *testing.T) {
	x := newLeader(t)
	x.writeUnsynced(1, 1)
	x.store.syncer.commitJournaled([]*Replica{x.Replica})
	x.store.syncer.running.Wait()
	x.losePower()
	if end := x.store.log.LogEnd(); end != 1 {
		t.Errorf("the log ends at %d, want 1", end)
	}
}

func TestSyncLoopSyncsAnAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLeader(t)
		x.startBackground()
		x.env.Go(x.store.syncer.run)
		synctest.Wait()
		x.must(x.produceOne(0))
		synctest.Wait()
		if got := x.store.log.SyncedEnd(); got != 1 {
			t.Errorf("synced up to %d, want 1", got)
		}
	})
}
