package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Append writes batches as the leader, wakes the followers, and registers the wait as item i of a.
func (r *Replica) Append(batches []byte, transactionalID string, staleMetadata bool, overtakes Overtakes, a *Acks, i int) (log.Appended, error) {
	defer r.Dir.Waited(time.Now())
	r.Dir.Pace(len(batches))
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	err := r.lead.writable()
	all := a.all
	if err == nil && all && len(r.lead.isr.members) < r.Meta.minISR() {
		err = fmt.Errorf("%w: %s has %d in sync, %d required", errcode.ErrNotEnoughReplicas, r, len(r.lead.isr.members), r.Meta.minISR())
	}
	if err == nil && !all {
		err = r.lead.admitOne()
	}
	l, epoch := r.store.log, r.lead.epoch
	onlyCopy := len(r.lead.isr.members) == 1
	r.mu.Unlock()
	if err == nil {
		err = r.Dir.Admit(len(batches))
	}
	if err == nil {
		if err = r.checkTransaction(l, batches, transactionalID); err != nil {
			err = a.tentative(r, epoch, err, staleMetadata)
		}
	}
	if err != nil {
		return log.Appended{}, err
	}
	if err := r.checkFirstSequence(l, batches, overtakes); err != nil {
		return log.Appended{}, a.tentative(r, epoch, err, false)
	}
	out, err := l.AppendAsLeader(batches, epoch, r.env.LogNow())
	if err == nil && onlyCopy && !all { // as in Kafka, such a write must survive a kill before its sync
		_ = r.Dir.WriteThrough(r.Path) // the sync follows all the same, and the next append reports the error
	}
	if err != nil {
		if err = r.checkAppendError(l, err); errors.Is(err, errcode.ErrOutOfOrderSequence) || errors.Is(err, errcode.ErrInvalidProducerEpoch) {
			err = a.tentative(r, epoch, err, false)
		}
		return out, err
	}
	if out.Duplicate {
		if err := r.verifyDuplicate(l, out.Base); err != nil {
			return log.Appended{}, err
		}
	}
	r.mu.Lock()
	if !out.Duplicate && len(batches) > 0 {
		r.lead.followers.wake()
		if r.env.UnsyncedAcks {
			r.lead.advance()
		}
	}
	if len(batches) > 0 && (all || a.one && !r.lead.acknowledgeOne(out.Last+1)) {
		r.lead.await(epoch, a.add(i, r, out.Last+1))
	}
	r.awaitFlush(epoch, a, i)
	r.faults.wrote()
	r.mu.Unlock()
	if !out.Duplicate && len(batches) > 0 {
		r.requestSync()
	}
	return out, nil
}

// Overtakes reports whether a batch with a sequence above 0, from a producer that the log does not
// know, has arrived before that producer's first batch.
type Overtakes func(b record.Batch) bool

// checkFirstSequence rejects a batch that overtakes its producer's first one. appendMu is held.
func (r *Replica) checkFirstSequence(l *log.Log, batches []byte, overtakes Overtakes) error {
	b, _, err := record.Next(batches)
	if err != nil || b.ProducerID() < 0 || b.BaseSequence() <= 0 {
		return nil // the log rejects malformed batches
	}
	epoch, _, _ := l.OpenTransaction(b.ProducerID())
	if known := epoch >= 0; known || !overtakes(b) {
		return nil
	}
	return fmt.Errorf("%w: %s: producer %d begins with sequence %d, expected 0", errcode.ErrOutOfOrderSequence, r, b.ProducerID(), b.BaseSequence())
}

// LogStartForProducer returns the log start offset for a Produce response, or -1 while the next
// leader could have a lower one; a new leader accepts writes before that is settled. Set alone if
// no follower confirms the response. The lease is then required, because a deposed leader's offset
// may be stale.
func (r *Replica) LogStartForProducer(alone bool) id.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lead.role != Leading || r.retention.unagreed() > 0 {
		return -1
	}
	start := r.store.log.LogStart()
	if r.env.Remote != nil {
		start = r.Meta.ClientStart(start)
	}
	if alone {
		if _, err := r.lead.mayServe(r.env.Clock.Boot()); err != nil {
			return -1
		}
	}
	return start
}

// verifyDuplicate checks the CRC of the batch that a new one appears to duplicate. Recovery takes
// sequences from unchecked headers, so a flipped bit could get a new batch acknowledged but not
// written.
func (r *Replica) verifyDuplicate(l *log.Log, at id.Offset) error {
	_, err := l.Read(log.Fetch{Offset: at, UpTo: log.All, MinOneBatch: true})
	if corrupt := (*log.CorruptError)(nil); !errors.As(err, &corrupt) {
		return nil // it may be deleted
	}
	return r.CheckError("verify a duplicate batch", l, err)
}

// checkAppendError is CheckError for errors that the client may have caused. A failed write that
// leaves the log intact does not fail the replica, which keeps serving reads if no other can lead.
func (r *Replica) checkAppendError(l *log.Log, err error) error {
	if l.Failed() != nil {
		// appendMu is held, which fail does not take.
		r.fail("append", err)
		return fmt.Errorf("%w: %w", errcode.ErrStorage, err)
	}
	err = errcode.FromLog(err)
	if errcode.Code(err) == errcode.ErrStorage.Code {
		r.recordWriteError(err)
	}
	return err
}

// tentativeError is an error that can be fatal to a producer. It is returned only after Acks has
// confirmed that this replica still led: a deposed leader may serve reads for a while, but its
// successor accepts writes immediately and may have the records that seem missing here.
type tentativeError struct {
	error
	r     *Replica
	epoch id.LeaderEpoch
}

const confirmTimeout = time.Second // for the metadata to confirm the leadership

// tentative wraps err for later confirmation. With stale metadata it returns ErrNotLeader instead.
func (a *Acks) tentative(r *Replica, epoch id.LeaderEpoch, err error, behind bool) error {
	tentative := &tentativeError{err, r, epoch}
	if behind {
		return tentative.unconfirmed(errors.New("this broker's metadata may be stale"))
	}
	//plant:replaced-judges return err
	a.hasTentative = true
	return tentative
}

func (t *tentativeError) unconfirmed(why error) error {
	return fmt.Errorf("%w: %s cannot validate producer state: %w: %v", errcode.ErrNotLeader, t.r, why, t.error)
}

// A leader learns the state of transactions only from the metadata (docs/design/transactions.md).
// Appends and markers both check it under appendMu, so no record follows its transaction's marker.

// checkTransaction rejects a transactional batch unless its transaction is open and includes this
// partition. appendMu is held.
func (r *Replica) checkTransaction(l *log.Log, batches []byte, transactionalID string) error {
	b, _, err := record.Next(batches)
	if err != nil || !b.IsTransactional() {
		return nil // the log rejects malformed batches
	}
	if b.IsControl() {
		return fmt.Errorf("%w: %s: clients cannot write control batches", record.ErrInvalidRecord, r)
	}
	if transactionalID == "" {
		return fmt.Errorf("%w: %s: a transactional batch requires a transactional ID", errcode.ErrTransactionState, r)
	}
	p := state.ProducerEpoch{ID: b.ProducerID(), Epoch: b.ProducerEpoch()}
	t, ok := r.env.View().Transaction(transactionalID)
	switch {
	case !ok || t.Producer.ID != p.ID && t.Former != p:
		return fmt.Errorf("%w: %s: transactional id %q does not belong to producer %d", errcode.ErrUnknownProducer, r, transactionalID, p.ID)
	case t.Producer != p:
		return fmt.Errorf("%w: %s: transactional id %q has epoch %d now, not %d", errcode.ErrInvalidProducerEpoch, r, transactionalID, t.Producer.Epoch, p.Epoch)
	case !t.Takes(p, r.Key()):
		return fmt.Errorf("%w: %s is not in an open transaction of %q", errcode.ErrTransactionState, r, transactionalID)
	}
	epoch, first, open := l.OpenTransaction(p.ID)
	earlierLacksMarker := open && (epoch < p.Epoch || first < r.Meta.RestoredBelow(l) || len(r.Meta.keptMarkers(r.env.View(), l)) > 0)
	if earlierLacksMarker { // it would share this transaction's outcome
		r.host.AbortHanging(r.ID)
		return fmt.Errorf("%w: %s is still ending an earlier transaction of %q", errcode.ErrNotLeader, r, transactionalID)
	}
	return nil
}

// AppendMarkers appends the markers returned by due, which runs under appendMu. The result waits
// until the ISR has the whole log, including earlier markers.
func (r *Replica) AppendMarkers(due func(*state.View, *log.Log) []log.Marker) (*Acks, error) {
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	err := r.lead.writable()
	l, epoch := r.store.log, r.lead.epoch
	alone := r.lead.leadsAlone()
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if skipped := l.Skipped(); skipped != nil && !alone {
		// This log may not know every open transaction. The replica that is about to take over does.
		return nil, fmt.Errorf("%w: %s leaves its markers to the next leader: %w", errcode.ErrNotLeader, r, skipped)
	}
	v := r.env.View()
	if err := r.writeMarkers(v, l, epoch, r.Meta.restoredAborts(l)); err != nil {
		return nil, err
	}
	if err := r.writeMarkers(v, l, epoch, r.Meta.keptMarkers(v, l)); err != nil {
		return nil, err
	}
	if err := r.writeMarkers(v, l, epoch, due(v, l)); err != nil {
		return nil, err
	}
	a := NewAcks(r.env, 1, -1)
	r.mu.Lock()
	r.lead.followers.wake()
	if r.env.UnsyncedAcks {
		r.lead.advance()
	}
	r.lead.await(epoch, a.add(0, r, l.LogEnd()))
	r.awaitFlush(epoch, a, 0)
	r.mu.Unlock()
	a.Seal()
	r.requestSync()
	return a, nil
}

// writeMarkers appends markers in a leader epoch. appendMu is held.
func (r *Replica) writeMarkers(v *state.View, l *log.Log, epoch id.LeaderEpoch, markers []log.Marker) error {
	if len(markers) == 0 {
		return nil
	}
	_, coordinator := v.Controller()
	commits := locateCommits(v, r.Key(), markers, l)
	r.mu.Lock()
	r.lead.term.commits.record(commits, r.env.Clock.Boot())
	r.mu.Unlock()
	for _, marker := range markers {
		marker.CoordinatorEpoch, marker.Timestamp = coordinator, r.env.Date.Now().UnixMilli()
		if _, err := l.AppendMarker(marker, epoch, r.env.LogNow()); err != nil {
			return r.checkAppendError(l, err)
		}
	}
	return nil
}
