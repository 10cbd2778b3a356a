package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file decides whether a replica may serve a consumer. A read takes a Snapshot, reads its log without a lock,
// and then confirms that the replica could serve throughout. A leader needs a lease for that, which assures it that
// it has no successor (lease.go). The row is the partition's metadata.

// Snapshot is a log and its high watermark in one leader epoch. Whatever is read from it may be
// returned only after Confirm.
type Snapshot struct {
	Replica       *Replica
	Log           *log.Log
	HighWatermark id.Offset
	Epoch         id.LeaderEpoch
	Follower      bool
	AgreedStart   id.Offset // no electable replica's log starts below this; set by Confirm
}

// BeginRead checks that the replica leads, and in the given leader epoch unless that is -1.
func (r *Replica) BeginRead(epoch id.LeaderEpoch) (Snapshot, error) {
	return r.BeginFetch(epoch, false, 0)
}

// BeginFetch is BeginRead for a client. allowFollower also admits a follower that is in sync at the
// Boot time now (KIP-392).
func (r *Replica) BeginFetch(epoch id.LeaderEpoch, allowFollower bool, now time.Duration) (Snapshot, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Snapshot{
		Replica: r, Log: r.store.log, HighWatermark: r.store.hw, Epoch: r.lead.epoch,
		Follower: r.lead.role == Following,
	}, r.lead.readable(allowFollower, epoch, now)
}

// Confirm checks, after the read, that the epoch is unchanged and that a leader holds its lease at the
// Boot time now. With an error, retry is when another attempt may succeed; 0: the client should get the
// error now.
func (s *Snapshot) Confirm(now time.Duration) (retry time.Duration, err error) {
	r := s.Replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lead.readable(s.Follower, -1, now) != nil || r.lead.epoch != s.Epoch {
		return 0, fmt.Errorf("%w: the leader of %s changed", errcode.ErrNotLeader, r)
	}
	s.AgreedStart = r.logStart.agreed
	if r.lead.role != Leading {
		return 0, nil
	}
	return r.lead.visible(s.HighWatermark, now)
}

// readable checks that a consumer may read from this replica.
func (ld *leadership) readable(allowFollower bool, epoch id.LeaderEpoch, now time.Duration) error {
	if ld.role != Following || !allowFollower {
		return ld.leads(epoch)
	}
	if err := ld.checkEpoch(epoch); err != nil {
		return err
	}
	_, leased := ld.env.Lease().Held(now)
	if row := ld.meta.Row(); !ld.followerMayServe(row, leased) {
		return fmt.Errorf("%w: %s is a follower of broker %d and may be out of sync",
			errcode.ErrNotLeader, ld.meta, row.Leader)
	}
	return nil
}

// followerMayServe reports whether a follower may serve consumers (KIP-392). leased means that
// it held the broker lease before row was read.
func (ld *leadership) followerMayServe(row *state.Partition, leased bool) bool {
	self, _ := ld.env.Self()
	switch {
	case row.LeaderEpoch != ld.epoch:
		return false // it may have records that the new leader lacks
	case !slices.Contains(row.ISR, self):
		return false // it could hold its consumers back
	case !leased:
		return false // it might not notice that it has left the ISR
	case !ld.caughtUp:
		return false // it could expose a lower high watermark than the current leader has
	}
	return !ld.integrity.corrupt()
}

// PreferredReplica returns the preferred read replica (KIP-392), or nil.
func (s *Snapshot) PreferredReplica(rack, listener string, offset id.Offset, now time.Duration) *id.BrokerID {
	r := s.Replica
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lead.role != Leading || !r.env.ReadNearby {
		return nil
	}
	leader := r.lead.input(now)
	if b := leader.Nearby(rack, listener, offset); b != id.NoBroker {
		return &b
	}
	return nil
}
