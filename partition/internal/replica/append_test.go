package replica

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// errHeld stands for the outcome of a write that has none yet.
var errHeld = errors.New("the write is held")

// produce appends a batch as a request with one item, which does not wait.
func (x *fixture) produce(acks int16, batch []byte) (*Acks, error) {
	a := NewAcks(x.env, 1, acks)
	_, err := x.Append(&record.Prepared{Batches: batch}, "", false, func(record.Batch) bool { return false }, a, 0)
	a.Seal()
	return a, err
}

func outcome(a *Acks, appendErr error) error {
	if !a.Settled() {
		return errHeld
	}
	return sentinel(a.Result(0, appendErr))
}

func (x *fixture) produceOne(acks int16) error { return outcome(x.produce(acks, x.batches(0, 0, 1))) }

func newLeader(t *testing.T) *fixture {
	x := newFixture(t)
	x.leadIn(1)
	return x
}

// duringAppend runs event while the next batch is written, after the leader has admitted it.
func (x *fixture) duringAppend(event func()) {
	x.fault = func(op vfs.Op) error {
		if op.Kind == vfs.OpWriteAt {
			x.fault = nil
			event()
		}
		return nil
	}
}

// isolate leaves the leader without a lease until it must have been replaced.
func (x *fixture) isolate() {
	x.leased = false
	x.lead.checkLease(x.clock.boot)
	x.clock.boot += x.env.ReplacedAfter
}

func TestAcksOneIsAcknowledgedOnlyWithoutAPossibleSuccessor(t *testing.T) {
	hangWith := func(eligible ...id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			x.update(func(p *state.Partition) {
				p.ISR = []id.BrokerID{1}
				p.Eligible = eligible
			})
			x.lead.settleISR(x.lead.isr.pending, false) // the controller rejects the followers' return
			x.Dir.SetHung(true)
		}
	}
	runScenariosFrom(t, newLeader, func(x *fixture) error { return x.produceOne(1) }, []scenario[error]{
		{"a healthy leader", nothing, nil},
		{"it fails during the append", func(x *fixture) {
			x.duringAppend(func() { x.Faults.fail("sync", errDisk) })
		}, errcode.ErrNotLeader},
		{"its successor's final fetch arrives during the append", func(x *fixture) {
			x.duringAppend(func() { x.lead.supersede(1) })
		}, errHeld},
		{"that fetch came first", func(x *fixture) { x.lead.supersede(1) }, errcode.ErrNotLeader},
		{"it has just lost its lease", func(x *fixture) { x.leased = false }, errHeld},
		{"it must have been replaced", (*fixture).isolate, errcode.ErrNotLeader},
		{"its disk is hung, and nobody else is electable", hangWith(), nil},
		{"its disk is hung, and another replica is eligible", hangWith(2), errHeld},
		{"its disk is hung, and its followers are proposed for the ISR", func(x *fixture) {
			x.update(func(p *state.Partition) { p.ISR = []id.BrokerID{1} })
			x.Dir.SetHung(true)
		}, errHeld},
		{"it has lost its lease, although its followers fetch", (*fixture).leaseByFetchesOnly, errHeld},
		{"it has proposed its successor", func(x *fixture) { x.lead.successorChosen(1, 2) }, errHeld},
		{"its broker is stopping", func(x *fixture) { x.set.BeginShutdown() }, errHeld},
		{"its disk is full", func(x *fixture) { x.freeBytes = 1 }, errcode.ErrStorage},
		{"it is comparing logs", func(x *fixture) {
			x.integrity.distrust()
			x.update(ledBy(1, 2, 1, 2, 3))
		}, errcode.ErrNotLeader},
		{"a mirror writes the partition", func(x *fixture) {
			x.mirror()
			x.leadIn(2)
		}, errcode.ErrNotLeader},
	})
}

// leaseByFetchesOnly leaves a leader that may serve, but whose broker the controller may fence.
func (x *fixture) leaseByFetchesOnly() {
	x.leased = false
	for _, b := range []id.BrokerID{2, 3} {
		x.must(x.RecordFetch(new(Subscription), x.echoedFetch(b), x.positionAt(0), x.clock.boot))
	}
	_, err := x.lead.mayServe(x.clock.boot)
	x.must(err)
}

// The leader never syncs the write, so the high watermark stays below it.
func TestHeldAcksOneWaitsForTheElectableFollowers(t *testing.T) {
	var a *Acks
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		x.leaseByFetchesOnly()
		var err error
		a, err = x.produce(1, x.batches(0, 0, 1))
		x.must(err)
		return x
	}
	copiedBy := func(brokers ...id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			for _, b := range brokers {
				x.fetchedBy(b, x.positionAt(1))
			}
		}
	}
	runScenariosFrom(t, setup, func(*fixture) error { return outcome(a, nil) }, []scenario[error]{
		{"both have it", copiedBy(2, 3), nil},
		{"one lacks it", copiedBy(2), errHeld},
		{"that one is fenced, and no longer electable", func(x *fixture) {
			copiedBy(2)(x)
			x.fenceBroker(3, false)
			x.update(func(p *state.Partition) { p.ISR = []id.BrokerID{1, 2} })
		}, nil},
		{"the broker lease returns", func(x *fixture) {
			x.leased = true
			x.lead.checkLease(x.clock.boot)
		}, nil},
		{"a successor is elected, and may have it", func(x *fixture) { x.followIn(2) }, errcode.ErrRequestTimedOut},
	})
}

func TestAcksAllWaitsForEverySyncOfTheISR(t *testing.T) {
	var a *Acks
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		var err error
		a, err = x.produce(-1, x.batches(0, 0, 1))
		x.must(err)
		return x
	}
	syncedBy := func(brokers ...id.BrokerID) func(*fixture) {
		return func(x *fixture) {
			for _, b := range brokers {
				if b == 1 {
					x.must(x.flush.sync())
				} else {
					x.fetchedBy(b, x.positionAt(1))
				}
			}
		}
	}
	runScenariosFrom(t, setup, func(*fixture) error { return outcome(a, nil) }, []scenario[error]{
		{"all have synced", syncedBy(1, 2, 3), nil},
		{"the leader has not", syncedBy(2, 3), errHeld},
		{"a follower has not", syncedBy(1, 2), errHeld},
		{"the leader's sync fails", func(x *fixture) {
			syncedBy(2, 3)(x)
			x.failOn(vfs.OpSync, ".log")
			x.store.syncer.round([]*Replica{x.Replica})
			x.store.syncer.running.Wait()
		}, errcode.ErrNotLeader},
		{"another leader was elected first", func(x *fixture) {
			syncedBy(2, 3)(x)
			x.changeRow(ledBy(2, 2, 2, 3))
			syncedBy(1)(x)
		}, errHeld},
		{"the ISR has shrunk below the minimum", func(x *fixture) {
			x.env.ReadBelowMinISR = true
			x.update(ledBy(1, 1, 1))
			x.clock.boot += 2 * testLagMax
			x.lag.check(x.clock.boot)
			syncedBy(1, 2, 3)(x)
		}, errHeld},
	})
}

func TestAcksAllIsAdmittedByISRSizeAlone(t *testing.T) {
	runScenariosFrom(t, newLeader, func(x *fixture) error { return x.produceOne(-1) }, []scenario[error]{
		{"at the minimum", func(x *fixture) { x.update(ledBy(1, 1, 1, 2)) }, errHeld},
		{"below the minimum", func(x *fixture) { x.update(ledBy(1, 1, 1)) }, errcode.ErrNotEnoughReplicas},
		{"without a lease, since the followers confirm the write", (*fixture).isolate, errHeld},
	})
}

func TestEmptyAppendDoesNotWait(t *testing.T) {
	x := newLeader(t)
	x.writeUnsynced(1, 1)
	err := outcome(x.produce(-1, nil))
	if err != nil {
		t.Error(err)
	}
}

func TestFlushMessagesHoldsAWriteUntilItsSync(t *testing.T) {
	for _, c := range []struct {
		name         string
		acks         int16
		unsyncedAcks bool
		messages     int64
		want         error
	}{
		{"acks=1 at the limit", 1, false, 1, errHeld},
		{"acks=1 below the limit", 1, false, 2, nil},
		{"acks=all without flush.on.ack", -1, true, 1, errHeld},
		{"acks=all below the limit", -1, true, 2, nil},
		{"acks=0 has no response", 0, true, 1, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := newFixture(t)
			x.env.UnsyncedAcks = c.unsyncedAcks
			x.configure(func(conf *TopicConfig) {
				conf.FlushMessages = c.messages
				conf.MinISR = 1
			})
			x.update(ledBy(1, 1, 1))
			a, err := x.produce(c.acks, x.batches(0, 0, 1))
			before := outcome(a, err)
			x.must(x.flush.sync())
			if after := outcome(a, err); before != c.want || after != nil {
				t.Errorf("got %v before the sync and %v after it, want %v and nil", before, after, c.want)
			}
		})
	}
}

func TestFlushIsNotAwaitedAfterTheTermHasEnded(t *testing.T) {
	x := newLeader(t)
	x.configure(func(conf *TopicConfig) { conf.FlushMessages = 1 })
	x.duringAppend(func() { x.Faults.fail("sync", errDisk) })
	err := x.produceOne(1)
	if err != errcode.ErrNotLeader {
		t.Errorf("got %v, want %v", err, errcode.ErrNotLeader)
	}
}

func TestOnlyANewFlushIntervalRestartsTheFlushTimer(t *testing.T) {
	x := newLeader(t)
	x.env.UnsyncedAcks = true
	x.configure(func(conf *TopicConfig) { conf.FlushAfter = time.Hour })
	x.must(x.produceOne(1))
	running := x.flush.timer.running
	x.configure(func(conf *TopicConfig) { conf.RetentionMs = 1 })
	if running == nil || x.flush.timer.running != running {
		t.Error("another setting has postponed the sync")
	}
	x.configure(func(conf *TopicConfig) { conf.FlushAfter = 2 * time.Hour })
	if x.flush.timer.running == nil || x.flush.timer.running == running {
		t.Error("the new interval is not in force")
	}
}

func TestAppendErrorFailsTheReplicaOnlyWithItsLog(t *testing.T) {
	type result struct {
		err         error
		role        Role
		cannotWrite bool
	}
	observe := func(x *fixture) result { return result{x.produceOne(1), x.lead.role, x.Faults.CannotWrite()} }
	runScenariosFrom(t, newLeader, observe, []scenario[result]{
		{"the write is rejected", func(x *fixture) {
			x.failOn(vfs.OpWriteAt, ".log")
		}, result{errcode.ErrStorage, Leading, true}},
		{"the log has failed in the background", (*fixture).failSync, result{errcode.ErrStorage, Failed, false}},
	})
}

// failSync fails the log, but does not report that to the replica.
func (x *fixture) failSync() {
	x.writeUnsynced(max(x.store.log.LatestEpoch(), 0), x.store.log.LogEnd()+1)
	x.failOn(vfs.OpSync, ".log")
	_, err := x.store.log.Sync()
	if err == nil {
		x.t.Fatal("the sync has succeeded")
	}
}

func TestProducerLearnsOnlyASettledLogStart(t *testing.T) {
	observe := func(x *fixture) id.Offset { return x.LogStartForProducer(true) }
	runScenariosFrom(t, newLeader, observe, []scenario[id.Offset]{
		{"a leader", nothing, 0},
		{"a leader without its lease", func(x *fixture) { x.leased = false }, -1},
		{"a former leader", func(x *fixture) { x.followIn(2) }, -1},
	})
}

func TestTookSeparatesTheDiskFromTheFollowers(t *testing.T) {
	for _, c := range []struct {
		name         string
		unsyncedAcks bool
		wait         *ackWait
		disk         time.Duration
	}{
		{"the sync counts for the disk", false, &ackWait{synced: 4}, 4},
		{"a write that did not wait", false, nil, 1},
		{"no sync is awaited without flush.on.ack", true, &ackWait{}, 1},
	} {
		a := Acks{env: &env.Env{UnsyncedAcks: c.unsyncedAcks}, waits: []*ackWait{c.wait}, written: 1, settled: 10}
		if disk, followers := a.Took(); disk != c.disk || followers != 10-c.disk {
			t.Errorf("%s: got %v and %v, want %v for the disk", c.name, disk, followers, c.disk)
		}
	}
}

func TestAbandonedWritesLeaveTheQueue(t *testing.T) {
	x := newLeader(t)
	x.env.UnsyncedAcks = true
	x.configure(func(conf *TopicConfig) { conf.FlushMessages = 1 })
	a := NewAcks(x.env, 2, -1) // the second item has not been appended
	_, err := x.Append(&record.Prepared{Batches: x.batches(0, 0, 1)}, "", false, nil, a, 0)
	x.must(err)
	a.Seal()
	a.Wait(t.Context(), 0)
	queue := &x.lead.tenure.acks
	if err := a.Result(0, nil); !errors.Is(err, errcode.ErrRequestTimedOut) || len(queue.waits)+len(queue.flushes) > 0 {
		t.Errorf("got %v with the queue %+v, want a timeout and an empty queue", err, queue)
	}
}

// initProducer starts the next epoch of the transactional ID "w". holder is the producer that asks for
// it, or noProducer for a new instance.
func initProducer(holder state.ProducerEpoch) *statepb.Command_InitTransactionalId {
	return &statepb.Command_InitTransactionalId{InitTransactionalId: &statepb.InitTransactionalId{
		Id: "w", Producer: holder.ID, Epoch: int32(holder.Epoch), TimeoutMs: 60_000,
	}}
}

var noProducer = state.ProducerEpoch{ID: -1, Epoch: -1}

func (x *fixture) nextProducer(holder state.ProducerEpoch) state.ProducerEpoch {
	res := x.apply(initProducer(holder))
	return state.ProducerEpoch{ID: res.Value, Epoch: int16(res.Epoch)}
}

// beginTransaction adds the replica's partition to the transaction of "w".
func (x *fixture) beginTransaction(p state.ProducerEpoch) {
	x.apply(&statepb.Command_AddToTransaction{AddToTransaction: &statepb.AddToTransaction{
		Id: "w", Producer: p.ID, Epoch: int32(p.Epoch),
		Partitions: []*statepb.TopicPartitions{{TopicId: x.TopicID[:], Partitions: []int32{0}}},
	}})
}

func (x *fixture) commitTransaction(p state.ProducerEpoch) {
	end := &statepb.EndTransaction{Id: "w", Producer: p.ID, Epoch: int32(p.Epoch), Commit: true}
	x.apply(&statepb.Command_EndTransaction{EndTransaction: end})
}

func (x *fixture) checkBatchOf(p state.ProducerEpoch) error {
	return sentinel(x.Transactions.checkBatch(x.store.log, x.transactionalBatch(p, 1), "w"))
}

func TestTransactionalBatchNeedsItsOwnOpenTransaction(t *testing.T) {
	var p state.ProducerEpoch
	begin := func(x *fixture) {
		p = x.nextProducer(noProducer)
		x.beginTransaction(p)
	}
	runScenariosFrom(t, newLeader, func(x *fixture) error { return x.checkBatchOf(p) }, []scenario[error]{
		{"the transaction is open", begin, nil},
		{"it has records in the log", func(x *fixture) {
			begin(x)
			x.openTransaction(p, 1)
		}, nil},
		{"the transactional ID is unknown", nothing, errcode.ErrUnknownProducer},
		{"another producer has the ID", func(x *fixture) {
			begin(x)
			p.ID++
		}, errcode.ErrUnknownProducer},
		{"the producer is fenced", func(x *fixture) {
			p = x.nextProducer(noProducer)
			x.nextProducer(noProducer)
		}, errcode.ErrInvalidProducerEpoch},
		{"the producer is fenced by a new ID, because its epochs ran out", func(x *fixture) {
			bumps := make([]*statepb.Command, math.MaxInt16-3)
			for i := range bumps {
				bumps[i] = &statepb.Command{Body: initProducer(noProducer)}
			}
			x.submit(bumps...)
			p = x.nextProducer(noProducer)
			for next := x.nextProducer(p); next.ID == p.ID; next = x.nextProducer(p) {
				p = next
			}
		}, errcode.ErrInvalidProducerEpoch},
		{"the transaction has ended", func(x *fixture) {
			begin(x)
			x.commitTransaction(p)
		}, errcode.ErrTransactionState},
		{"an earlier epoch's transaction lacks its marker", func(x *fixture) {
			x.openTransaction(x.nextProducer(noProducer), 1)
			begin(x)
		}, errcode.ErrNotLeader},
	})
}

func TestClientsCannotWriteMarkers(t *testing.T) {
	x := newLeader(t)
	p := x.nextProducer(noProducer)
	x.beginTransaction(p)
	marker, err := record.AppendMarker(nil, log.Marker{ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: true})
	x.must(err)
	if err := x.Transactions.checkBatch(x.store.log, marker, "w"); !errors.Is(err, record.ErrInvalidRecord) {
		t.Errorf("got %v, want %v", err, record.ErrInvalidRecord)
	}
}

func (x *fixture) idempotentBatch(sequence int32) []byte {
	return x.batch(record.BatchHeader{ProducerID: 7, BaseSequence: sequence}, 0, 0)
}

func TestRetryIsAcknowledgedOnlyLikeItsOriginal(t *testing.T) {
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		_, err := x.produce(-1, x.idempotentBatch(0))
		x.must(err)
		return x
	}
	commit := func(x *fixture) {
		x.must(x.flush.sync())
		x.fetchedBy(2, x.positionAt(1))
		x.fetchedBy(3, x.positionAt(1))
	}
	observe := func(x *fixture) error { return outcome(x.produce(-1, x.idempotentBatch(0))) }
	runScenariosFrom(t, setup, observe, []scenario[error]{
		{"the original is committed", commit, nil},
		{"it is not", nothing, errHeld},
		{"the followers have yet to match a new leader's log", func(x *fixture) {
			commit(x)
			x.update(ledBy(1, 2, 1, 2, 3))
		}, errHeld},
		{"the original is corrupt", func(x *fixture) {
			commit(x)
			x.flipBit(0)
		}, errcode.ErrStorage},
	})
}

func TestFatalProducerErrorIsReturnedOnlyByAConfirmedLeader(t *testing.T) {
	var a *Acks
	var appendErr error
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		_, err := x.produce(1, x.idempotentBatch(0))
		x.must(err)
		a, appendErr = x.produce(1, x.idempotentBatch(5))
		return x
	}
	observe := func(x *fixture) error {
		if a.Settled() {
			x.t.Error("the result needs no confirmation")
		}
		a.Wait(x.t.Context(), 0)
		return sentinel(a.Result(0, appendErr))
	}
	runScenariosFrom(t, setup, observe, []scenario[error]{
		{"it still leads", nothing, errcode.ErrOutOfOrderSequence},
		{"the metadata is unreachable", func(x *fixture) { x.answerProposals(nil, errPeer) }, errcode.ErrNotLeader},
		{"it is deposed", func(x *fixture) { x.changeRow(ledBy(2, 2, 1, 2, 3)) }, errcode.ErrNotLeader},
		{"it leads in a later epoch", func(x *fixture) { x.leadIn(3) }, errcode.ErrNotLeader},
	})
}

func TestWriteThatIsHeldForTheLeaseEndsWithIt(t *testing.T) {
	var a *Acks
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		x.leased = false
		var err error
		a, err = x.produce(1, x.batches(0, 0, 1))
		x.must(err)
		a.begun = a.begun.Add(-MinAckWait)
		return x
	}
	checkAfter := func(d time.Duration) func(*fixture) {
		return func(x *fixture) { x.lead.checkLease(x.clock.boot + d) }
	}
	runScenariosFrom(t, setup, func(*fixture) error { return outcome(a, nil) }, []scenario[error]{
		{"the lease returns", func(x *fixture) {
			x.leased = true
			checkAfter(0)(x)
		}, nil},
		{"it may still return", checkAfter(time.Second), errHeld},
		{"the leader must have been replaced", checkAfter(time.Minute), errcode.ErrRequestTimedOut},
		{"the leader learns of its successor", func(x *fixture) { x.followIn(2) }, errcode.ErrRequestTimedOut},
	})
}

func TestOnlyABatchThatOvertakesItsProducersFirstIsRejected(t *testing.T) {
	var batch []byte
	var overtakes bool
	setup := func(t *testing.T) *fixture {
		x := newLeader(t)
		batch = x.idempotentBatch(1)
		overtakes = true
		return x
	}
	observe := func(x *fixture) error {
		a := NewAcks(x.env, 1, 1)
		_, err := x.Append(&record.Prepared{Batches: batch}, "", false, func(record.Batch) bool { return overtakes }, a, 0)
		a.Seal()
		a.Wait(x.t.Context(), 0)
		return sentinel(a.Result(0, err))
	}
	runScenariosFrom(t, setup, observe, []scenario[error]{
		{"it overtakes", nothing, errcode.ErrOutOfOrderSequence},
		{"the leadership cannot be confirmed", func(x *fixture) {
			x.answerProposals(nil, errPeer)
		}, errcode.ErrNotLeader},
		{"its producer has the ID 0", func(x *fixture) {
			batch = x.batch(record.BatchHeader{BaseSequence: 1}, 0, 0)
		}, errcode.ErrOutOfOrderSequence},
		{"the earlier batches have expired", func(*fixture) { overtakes = false }, nil},
		{"it is the first", func(x *fixture) { batch = x.idempotentBatch(0) }, nil},
		{"the log has the first", func(x *fixture) { x.must(outcome(x.produce(1, x.idempotentBatch(0)))) }, nil},
		{"the producer is not idempotent", func(x *fixture) {
			h := record.PlainHeader()
			h.BaseSequence = 1
			batch = x.batch(h, 0, 0)
		}, nil},
	})
}

func TestUnconfirmedLeaderDoesNotFenceAProducer(t *testing.T) {
	x := newLeader(t)
	x.must(outcome(x.produce(1, x.batch(record.BatchHeader{ProducerID: 7, ProducerEpoch: 1}, 0, 0))))
	a, err := x.produce(1, x.idempotentBatch(0))
	x.answerProposals(nil, errPeer)
	a.Wait(t.Context(), 0)
	if got := sentinel(a.Result(0, err)); got != errcode.ErrNotLeader {
		t.Errorf("got %v, want %v", got, errcode.ErrNotLeader)
	}
}

func TestBatchOutsideATransactionIsNotAppended(t *testing.T) {
	for _, c := range []struct {
		name, transactionalID string
		staleMetadata         bool
		want                  error
	}{
		{"no transactional ID", "", false, errcode.ErrTransactionState},
		{"an unknown one", "w", false, errcode.ErrUnknownProducer},
		{"one that stale metadata may lack", "w", true, errcode.ErrNotLeader},
	} {
		x := newLeader(t)
		a := NewAcks(x.env, 1, -1)
		batch := x.transactionalBatch(state.ProducerEpoch{ID: 7}, 0)
		_, err := x.Append(&record.Prepared{Batches: batch}, c.transactionalID, c.staleMetadata, nil, a, 0)
		a.Seal()
		a.Wait(t.Context(), 0)
		if got, end := sentinel(a.Result(0, err)), x.store.log.LogEnd(); got != c.want || end != 0 {
			t.Errorf("%s: got %v and the log end %d, want %v and 0", c.name, got, end, c.want)
		}
	}
}

func TestRetryOfADeletedBatchIsAcknowledged(t *testing.T) {
	x := newLeader(t)
	x.must(outcome(x.produce(1, x.idempotentBatch(0))))
	x.write(1, 2)
	x.must(x.store.log.Retention().SetLogStart(1, 0))
	err := outcome(x.produce(1, x.idempotentBatch(0)))
	if end := x.store.log.LogEnd(); err != nil || end != 2 {
		t.Errorf("got %v and the log end %d, want nil and 2", err, end)
	}
}

func TestMirroredBatchIsNoDuplicateOfALocalProducers(t *testing.T) {
	x := newFixture(t)
	_, err := x.store.log.AppendAsLeader(x.idempotentBatch(0), 3, 0)
	x.must(err)
	x.changeRow(func(p *state.Partition) { p.WritableEpoch = 4 })
	x.leadIn(4)
	x.must(outcome(x.produce(1, x.idempotentBatch(0))))
	if end := x.store.log.LogEnd(); end != 2 {
		t.Errorf("the log ends at %d, want 2", end)
	}
}

func (x *fixture) appendMarkers(markers ...log.Marker) (*Acks, error) {
	return x.Transactions.AppendMarkers(func(*state.View, *log.Log) []log.Marker { return markers })
}

// corruptMarker fills an empty log with four batches of leader epoch 3. The marker at offset 1 is
// corrupt, and a truncation to offset 3 has to skip it.
func (x *fixture) corruptMarker() {
	x.configure(func(conf *TopicConfig) { conf.Log.IndexIntervalBytes = 1 }) // to find the batches behind it
	x.openTransaction(state.ProducerEpoch{ID: 8}, 3)
	_, err := x.store.log.AppendMarker(log.Marker{ProducerID: 8}, 3, 0)
	x.must(err)
	x.writeUnsynced(3, 3)
	x.openTransaction(state.ProducerEpoch{ID: 9}, 3)
	x.must(x.flush.sync())
	x.eraseHeader(1)
}

func TestMarkerIsAcknowledgedLikeAnAcksAllWrite(t *testing.T) {
	type result struct {
		appended              id.Offset
		first, afterISRHasAll error
	}
	observe := func(x *fixture) result {
		before := x.store.log.LogEnd()
		a, err := x.appendMarkers(log.Marker{ProducerID: 7})
		end := x.store.log.LogEnd()
		if err != nil {
			return result{appended: end - before, first: sentinel(err)}
		}
		x.must(x.flush.sync())
		x.fetchedBy(2, x.positionAt(end))
		x.fetchedBy(3, x.positionAt(end-1))
		first := outcome(a, nil)
		x.fetchedBy(3, x.positionAt(end))
		return result{end - before, first, outcome(a, nil)}
	}
	skipMarker := func(x *fixture, isr ...id.BrokerID) {
		x.corruptMarker()
		_, err := x.store.log.TruncateTo(3)
		x.must(err)
		x.update(ledBy(1, 4, isr...))
	}
	runScenariosFrom(t, newLeader, observe, []scenario[result]{
		{"a healthy leader", nothing, result{1, errHeld, nil}},
		{"a deposed one", func(x *fixture) { x.changeRow(ledBy(2, 2, 1, 2, 3)) }, result{first: errcode.ErrNotLeader}},
		{"the write fails", func(x *fixture) { x.failOn(vfs.OpWriteAt, ".log") }, result{first: errcode.ErrStorage}},
		{"the log may not know every open transaction", func(x *fixture) {
			skipMarker(x, 1, 2, 3)
		}, result{first: errcode.ErrNotLeader}},
		{"but no other replica can take over", func(x *fixture) { skipMarker(x, 1) }, result{1, errHeld, errHeld}},
	})
}

func TestOnlyCommitMarkersAreLocated(t *testing.T) {
	x := newLeaderWithRecords(t)
	p := x.nextProducer(noProducer)
	x.beginTransaction(p)
	x.openTransaction(p, 5)
	x.commitTransaction(p)
	commit := log.Marker{ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: true}
	_, err := x.appendMarkers(log.Marker{ProducerID: p.ID + 1}, commit)
	x.must(err)
	want := []commitMarker{{decided: x.state.View().Index(), offset: 6, first: 4, written: x.clock.boot}}
	if got := x.lead.tenure.commits.markers; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestNoMarkerOvertakesAKeptMarkerThatFailed(t *testing.T) {
	x := newFixture(t)
	p, epoch := x.keepMarker()
	x.openTransaction(p, epoch)
	x.leadIn(epoch + 1)
	x.fault = func(op vfs.Op) error {
		if op.Kind != vfs.OpWriteAt {
			return nil
		}
		x.fault = nil
		return errDisk
	}
	_, err := x.appendMarkers(log.Marker{ProducerID: p.ID, ProducerEpoch: p.Epoch})
	if end := x.store.log.LogEnd(); sentinel(err) != errcode.ErrStorage || end != 1 {
		t.Errorf("got %v and the log end %d, want %v and 1", err, end, errcode.ErrStorage)
	}
}

func TestNewLeaderAsksForItsMissingMarkers(t *testing.T) {
	type result struct{ due, hanging bool }
	var asked result
	setup := func(t *testing.T) *fixture {
		x := newFollower(t)
		asked = result{}
		x.host.WriteMarkers = func(*Replica) { asked.due = true }
		x.host.AbortHanging = func(id.TopicPartition) { asked.hanging = true }
		return x
	}
	runScenariosFrom(t, setup, func(*fixture) result { return asked }, []scenario[result]{
		{"its log is complete", func(x *fixture) { x.leadIn(6) }, result{true, true}},
		{"it is comparing logs", func(x *fixture) { x.compareIn(6, 0) }, result{due: true}},
		{"it has compared them", func(x *fixture) {
			x.compareIn(6, 0)
			x.fetchedBy(2, x.positionAt(4))
		}, result{true, true}},
	})
}
