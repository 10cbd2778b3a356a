package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// This file is the source's side of a final fetch (takeover.go). The request's epoch is the one before the
// successor's.

// ReadFinal stops appends up to the requested epoch, and returns the records up to that epoch which the successor
// lacks. It returns none unless this log is complete, and the successor's is a prefix of it with all committed records.
//
// With acknowledgedOnly, a leader withholds the records that it has not acknowledged, and never acknowledges them.
// Their producers resend them, so the successor would store them twice.
//
// settled means that this process led the requested epoch and has nothing more to give. No other replica can then
// have an acknowledged record that the successor lacks.
func (r *Replica) ReadFinal(pos replication.Position, maxBytes int, acknowledgedOnly bool) (batches []byte, settled bool) {
	r.mu.Lock()
	limit := log.All
	stillLeads := r.lead.supersede(pos.Epoch)
	if stillLeads && acknowledgedOnly {
		limit = r.lead.tenure.acks.abandonHeldOnes()
	}
	ledOrRefused := r.lead.leadsIn(pos.Epoch) || r.lead.finishedEpoch == pos.Epoch
	offline := r.lead.role == Failed || r.lead.role == Closed
	complete := r.integrity.complete
	hw := r.store.hw
	l := r.store.log
	r.mu.Unlock()
	switch {
	case offline:
		return nil, false
	case !complete:
		return nil, false // this log may have lost records
	case pos.Offset < hw:
		return nil, false // the successor lacks committed records, so its log is not complete
	}
	// This log may have later epochs already, if the successor has learned of its election late. It still needs
	// the earlier records, because it may be elected again before it has followed anybody.
	limit = min(limit, endOfEpoch(l, pos.Epoch))
	if _, diverged := divergence(l, &pos); diverged {
		return nil, false
	}
	if pos.Offset >= limit {
		return nil, ledOrRefused && l.LatestEpoch() == pos.Epoch // a refused epoch is not in the log
	}
	if maxBytes <= 0 {
		return nil, false // the response is full
	}
	batches, err := l.Read(log.Fetch{Offset: pos.Offset, MaxBytes: maxBytes, UpTo: limit, MinOneBatch: true})
	err = r.Faults.Check("replica fetch", l, err)
	truncatedMeanwhile := endOfEpoch(l, pos.Epoch) < limit // the batches may be a later leader's
	if err != nil || truncatedMeanwhile {
		return nil, false
	}
	return batches, false
}

// endOfEpoch returns the offset that follows a log's records of the epochs up to the given one.
func endOfEpoch(l *log.Log, epoch id.LeaderEpoch) id.Offset {
	end := l.LogEnd() // it is read first, because a later epoch may begin at any time
	if l.LatestEpoch() <= epoch {
		return end
	}
	return l.EndOffsetForEpoch(epoch).End
}

// supersede stops writes if this replica leads in an epoch up to the given one, and reports whether it does.
func (ld *leadership) supersede(epoch id.LeaderEpoch) (leads bool) {
	leads = ld.role == Leading && ld.epoch <= epoch
	if leads {
		ld.tenure.superseded = true
	}
	return leads
}
