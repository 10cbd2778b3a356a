package replica

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// These methods lend the open log to work that runs without the replica's locks. The log may be closed or fail at
// any time, so the caller passes its errors to Faults.Check.

// LeaderLog returns the log if the replica leads in the latest known epoch. epoch is the request's
// current leader epoch, or -1 to skip that check (KIP-320).
func (r *Replica) LeaderLog(epoch id.LeaderEpoch) (*log.Log, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.log, r.lead.leads(epoch)
}

// HealthyLog returns the log, or nil if it is closed, failed or known to be corrupt.
func (r *Replica) HealthyLog() *log.Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	offline := r.lead.role == Failed || r.lead.role == Closed
	if offline || r.integrity.corrupt() {
		return nil
	}
	return r.store.log
}

// Compactable returns the log and the offset below which it may be compacted, or nil if it must be left alone.
func (r *Replica) Compactable() (*log.Log, id.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.integrity.corrupt():
		return nil, 0 // it must be repaired first
	case r.lead.role != Following && r.lead.leads(-1) != nil:
		return nil, 0 // it is offline, has no leader, or is still comparing logs
	}
	if p := r.Meta.MirrorCheckpoint(); p != nil { // a failover may remove the later records
		// p.Stable is the last stable offset of the state to which a mirror's failover would return.
		return r.store.log, min(r.store.hw, id.Offset(p.Stable))
	}
	return r.store.log, r.store.hw
}

// BeginCompaction returns the log, if it is open, and the offset below which tombstones and markers may be
// removed. A leader keeps them until its live followers have them.
func (r *Replica) BeginCompaction() (*log.Log, id.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lead.role == Leading {
		return r.store.log, new(r.lead.input(0)).DeletesTo()
	}
	return r.store.log, log.All
}
