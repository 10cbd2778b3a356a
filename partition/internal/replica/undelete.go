package replica

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A deleted topic can be undeleted during its delete delay. A transaction that ends meanwhile cannot write its
// marker to the topic's partitions, so the metadata keeps that marker (state.KeptMarker). This file finds the
// kept markers that a log still needs after the undelete.

// keptMarkers returns the markers that a leader's log lacks because their transactions ended while
// the topic was deleted. They must precede all other markers and transactional records.
func (m *Metadata) keptMarkers(v *state.View, l *log.Log) (due []log.Marker) {
	kept := v.KeptMarkers(m.key())
	if len(kept) == 0 {
		return nil
	}
	for _, t := range l.Producers().OpenTransactions() {
		beganIn := l.EpochAt(max(t.First, l.LogStart()))
		i := slices.IndexFunc(kept, func(k *state.KeptMarker) bool { return endsTransaction(k, t, beganIn) })
		if i >= 0 {
			k := kept[i]
			due = append(due, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: k.Producer.Epoch, Commit: k.Commit})
		}
	}
	return due
}

// endsTransaction reports whether a kept marker belongs to an open transaction. beganIn is the leader
// epoch of its first record, or -1 if that is unknown.
func endsTransaction(k *state.KeptMarker, t log.OpenTransaction, beganIn id.LeaderEpoch) bool {
	// Ending a transaction may bump the producer epoch. An epoch further back belongs to an earlier
	// transaction, whose marker was lost.
	epochMatches := t.Epoch == k.Producer.Epoch || t.Epoch == k.Producer.Epoch-1
	sameProducer := k.Producer.ID == t.ProducerID && epochMatches
	beganBeforeDeletion := beganIn >= 0 && beganIn <= k.LeaderEpoch
	return sameProducer && beganBeforeDeletion
}

// checkKeptMarkers returns a retriable error while a copy of the log would lack a kept marker. The
// leader of a mirrored partition writes none.
func (tx *Transactions) checkKeptMarkers(v *state.View) error {
	r := tx.r
	l, err := r.LeaderLog(-1)
	if err != nil {
		return nil // the caller checks the leadership
	}
	if r.Meta.Mirror() != "" || len(r.Meta.keptMarkers(v, l)) == 0 {
		return nil
	}
	r.host.AbortHanging(r.ID) // writes them first
	return fmt.Errorf("%w: %s lacks markers from before its undelete", errcode.ErrOffsetNotAvailable, r)
}
