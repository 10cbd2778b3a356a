package replica

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// keptMarkers returns the markers that a leader's log lacks because their transactions ended while
// the topic was deleted. They must precede all other markers and transactional records.
func (m *Metadata) keptMarkers(v *state.View, l *log.Log) (due []log.Marker) {
	kept := v.KeptMarkers(m.key())
	if len(kept) == 0 {
		return nil
	}
	for _, t := range l.OpenTransactions() {
		beganIn := l.EpochAt(max(t.First, l.LogStart()))
		i := slices.IndexFunc(kept, func(m *state.KeptMarker) bool {
			beganBeforeDeletion := beganIn >= 0 && beganIn <= m.LeaderEpoch
			// An epoch further back belongs to an earlier transaction, whose marker was lost.
			sameProducer := m.Producer.ID == t.ProducerID && (t.Epoch == m.Producer.Epoch || t.Epoch == m.Producer.Epoch-1)
			return sameProducer && beganBeforeDeletion
		})
		if i >= 0 {
			due = append(due, log.Marker{ProducerID: t.ProducerID, ProducerEpoch: kept[i].Producer.Epoch, Commit: kept[i].Commit})
		}
	}
	return due
}

// checkKeptMarkers returns a retriable error while a copy of the log would lack a kept marker. The
// leader of a mirrored partition writes none.
func (r *Replica) checkKeptMarkers(v *state.View) error {
	if l, err := r.LeaderLog(-1); err != nil || r.Meta.Mirror() != "" || len(r.Meta.keptMarkers(v, l)) == 0 {
		return nil // the caller checks the leadership
	}
	r.host.AbortHanging(r.ID) // writes them first
	return fmt.Errorf("%w: %s lacks markers from before its undelete", errcode.ErrOffsetNotAvailable, r)
}
