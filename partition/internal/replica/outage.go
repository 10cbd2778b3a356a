package replica

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
)

const (
	// electionGrace covers an ordinary leader change, including the wait for the previous lease.
	electionGrace = 5 * time.Second
	// commitGrace covers slow disks and the fencing of a follower whose disk hangs.
	commitGrace = 15 * time.Second
)

// Obstacle is what keeps clients from using a partition whose leader, by the metadata, is this broker.
type Obstacle struct {
	Cause         string
	Offline       bool          // neither reads nor writes succeed
	LogLost       bool          // the log has failed or lacks acknowledged records
	Grace         time.Duration // how long it can last in a healthy cluster
	HighWatermark id.Offset
}

// Obstacle returns the current one, if there is any. It does not access the disk.
func (r *Replica) Obstacle() (Obstacle, bool) {
	self, _ := r.env.Self()
	restoring := r.RestoreTarget() != nil
	r.mu.Lock()
	defer r.mu.Unlock()
	row := r.row.Load()
	if row.Leader != self || r.s.role == Closed || row.MetadataLost { // a recovery is reported through Status
		return Obstacle{}, false
	}
	o := Obstacle{HighWatermark: r.s.hw, LogLost: r.s.role == Failed || r.s.lostBelow > 0}
	err := r.leadsLocked(-1)
	if err == nil {
		_, err = r.visibleLocked(r.s.hw)
	}
	switch {
	case r.s.role == Failed:
		o.Offline, o.Cause = true, fmt.Sprintf("its log cannot be used: %v", r.s.failure)
	case restoring:
		o.Offline, o.Grace, o.Cause = true, electionGrace, "it is being restored from object storage; repeat the restore command to see its progress"
	case err != nil && r.s.lostBelow > 0:
		o.Offline, o.Cause = true, "acknowledged records are missing from its log. If a disk of log.dirs is not mounted, mount it and "+
			"restart this node. Otherwise restore the partition's directory or start its other brokers. "+
			"Only if the records are permanently lost, run `barnabas topic elect TOPIC:PARTITION --unclean`"
	case err != nil:
		o.Offline, o.Grace, o.Cause = true, electionGrace, err.Error()
	case r.writeFailedLocked():
		o.Grace, o.Cause = electionGrace, fmt.Sprintf("writes fail: %v", r.s.writeErr)
	case r.s.corruptFrom >= 0:
		o.Cause = r.describeCorruptionLocked()
	case r.s.hw < r.s.log.LogEnd() && len(r.s.isr) >= r.minISRLocked(): // a small ISR shows in the metadata
		o.Grace, o.Cause = commitGrace, "writes are not being committed: check the disks and network of its in-sync replicas"
	}
	return o, o.Cause != ""
}
