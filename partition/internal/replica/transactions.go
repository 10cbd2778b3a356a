package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Transactions is a leader's part in transactions: it admits transactional batches, writes markers, and locates
// the commits in the log (commits.go). It learns the state of a transaction only from the metadata
// (docs/dev/design/transactions.md). Batches and markers are both checked against that under Replica.appendMu.
//
// Invariant: no record is appended to a transaction that has ended, or while its producer's previous
// transaction lacks its marker.
type Transactions struct{ r *Replica }

// checkBatch rejects a transactional batch unless its transaction is open and includes this
// partition. appendMu is held.
func (tx *Transactions) checkBatch(l *log.Log, batches []byte, transactionalID string) error {
	r := tx.r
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
	case !ok || !belongsTo(t, p):
		return fmt.Errorf("%w: %s: transactional id %q does not belong to producer %d",
			errcode.ErrUnknownProducer, r, transactionalID, p.ID)
	case t.Producer != p:
		return fmt.Errorf("%w: %s: transactional id %q has epoch %d now, not %d",
			errcode.ErrInvalidProducerEpoch, r, transactionalID, t.Producer.Epoch, p.Epoch)
	case !t.Takes(p, r.Key()):
		return fmt.Errorf("%w: %s is not in an open transaction of %q", errcode.ErrTransactionState, r, transactionalID)
	}
	if tx.awaitsEarlierMarker(l, p) { // the earlier transaction would share this one's outcome
		r.host.AbortHanging(r.ID)
		return fmt.Errorf("%w: %s is still ending an earlier transaction of %q",
			errcode.ErrNotLeader, r, transactionalID)
	}
	return nil
}

// awaitsEarlierMarker reports whether the transaction that a producer has open in the log may be an
// earlier one than its current.
func (tx *Transactions) awaitsEarlierMarker(l *log.Log, p state.ProducerEpoch) bool {
	r := tx.r
	epoch, first, open := l.Producers().OpenTransaction(p.ID)
	switch {
	case !open:
		return false
	case epoch < p.Epoch:
		return true // it has an earlier producer epoch
	case first < r.Meta.RestoredBelow(l):
		return true // it came from a backup, and must be aborted (restoredtransactions.go)
	}
	return len(r.Meta.keptMarkers(r.env.View(), l)) > 0 // it may have ended while the topic was deleted
}

// AppendMarkers appends the markers returned by due, which runs under appendMu. The result waits
// until the ISR has the whole log, including earlier markers.
func (tx *Transactions) AppendMarkers(due func(*state.View, *log.Log) []log.Marker) (*Acks, error) {
	r := tx.r
	r.appendMu.Lock()
	defer r.appendMu.Unlock()
	r.mu.Lock()
	err := r.lead.writable()
	l := r.store.log
	epoch := r.lead.epoch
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
	// Each list is computed after the previous one is written, which may have ended its transactions.
	err = tx.writeMarkers(v, l, epoch, r.Meta.restoredAborts(l))
	if err == nil {
		err = tx.writeMarkers(v, l, epoch, r.Meta.keptMarkers(v, l))
	}
	if err == nil {
		err = tx.writeMarkers(v, l, epoch, due(v, l))
	}
	if err != nil {
		return nil, err
	}
	a := NewAcks(r.env, 1, -1)
	r.mu.Lock()
	r.lead.appended()
	r.lead.await(epoch, a.add(0, r, l.LogEnd()))
	r.flush.await(epoch, a, 0)
	r.mu.Unlock()
	a.Seal()
	r.flush.request()
	return a, nil
}

// writeMarkers appends markers in a leader epoch. appendMu is held.
func (tx *Transactions) writeMarkers(v *state.View, l *log.Log, epoch id.LeaderEpoch, markers []log.Marker) error {
	r := tx.r
	if len(markers) == 0 {
		return nil
	}
	_, coordinator := v.Controller()
	commits := locateCommits(v, r.Key(), markers, l)
	r.mu.Lock()
	r.lead.tenure.commits.record(commits, r.env.Clock.Boot())
	r.mu.Unlock()
	for _, marker := range markers {
		marker.CoordinatorEpoch = coordinator
		marker.Timestamp = r.env.Date.Now().UnixMilli()
		_, err := l.AppendMarker(marker, epoch, r.env.LogNow())
		if err != nil {
			return r.Faults.checkAppend(l, err)
		}
	}
	return nil
}

// belongsTo reports whether a producer has or had the transactional ID of t. The ID gets a new producer
// ID when the epochs run out, and its previous holder is then fenced, not unknown.
func belongsTo(t *state.Transaction, p state.ProducerEpoch) bool {
	return t.Producer.ID == p.ID || t.Former == p
}
