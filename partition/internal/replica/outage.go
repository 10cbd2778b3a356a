package replica

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file explains to operators why clients cannot use a partition that this broker should lead. Some obstacles
// also occur briefly in a healthy cluster, so partition.Manager.OutageScanner reports one as an outage only when
// it has outlasted its Grace.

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
	restoring := r.Restore.Target() != nil
	r.mu.Lock()
	defer r.mu.Unlock()
	row := r.Row()
	switch {
	case row.Leader != self || r.lead.role == Closed:
		return Obstacle{}, false
	case row.MetadataLost:
		return Obstacle{}, false // a recovery is reported through Status
	}
	o := Obstacle{HighWatermark: r.store.hw, LogLost: r.lead.role == Failed || r.integrity.lostBelow > 0}
	err := r.lead.leads(-1)
	if err == nil {
		_, err = r.lead.visible(r.store.hw, r.env.Clock.Boot())
	}
	switch unwritable := r.lead.unwritableMember(); {
	case r.lead.role == Failed:
		o.Offline = true
		o.Cause = fmt.Sprintf("its log cannot be used, and no other replica with all committed records can take "+
			"over yet; it resumes when one of their disks works: %v", r.Faults.failure)
	case restoring:
		o.Offline = true
		o.Grace = electionGrace
		o.Cause = "it is being restored from object storage; repeat the restore command to see its progress"
	case err != nil && r.integrity.lostBelow > 0:
		o.Offline = true
		o.Cause = "acknowledged records are missing from its log. If a disk of log.dirs is not mounted, mount it and " +
			"restart this node. Otherwise restore the partition's directory or start its other brokers. " +
			"Only if the records are permanently lost, run `barnabas topic elect TOPIC:PARTITION --unclean`"
	case err != nil:
		o.Offline = true
		o.Grace = electionGrace
		o.Cause = err.Error()
	case r.Dir.Full() != nil:
		_, successors := r.lead.writableSuccessors()
		if len(successors) > 0 { // otherwise no leader change can end it
			o.Grace = electionGrace
		}
		o.Cause = "writes fail: its disk is full, and no other in-sync replica can write. " +
			"Free space, or lower the retention"
	case r.Dir.Hung():
		o.Grace = electionGrace
		o.Cause = "writes wait until a stalled disk of this node responds, or another replica can take over"
	case r.Faults.writeFailed():
		o.Grace = electionGrace
		o.Cause = fmt.Sprintf("writes fail: %v", r.Faults.writeErr)
	case r.integrity.corrupt():
		o.Cause = r.integrity.describe(r.ID, r.store.log, r.lead.leadsAlone())
	case unwritable != id.NoBroker:
		if len(r.lead.isr.members) > r.Meta.minISR() { // otherwise the ISR cannot do without it
			o.Grace = electionGrace
		}
		o.Cause = fmt.Sprintf("writes cannot be committed until its in-sync replica on broker %d can write: "+
			"free or repair that disk", unwritable)
	case r.store.hw < r.store.log.LogEnd() && len(r.lead.isr.members) >= r.Meta.minISR():
		// A smaller ISR explains the same symptom, and shows in the metadata.
		o.Grace = commitGrace
		o.Cause = "writes are not being committed: check the disks and network of its in-sync replicas"
	}
	return o, o.Cause != ""
}

// unwritableMember returns a follower that stays in the ISR although it cannot write, or NoBroker.
func (ld *leadership) unwritableMember() id.BrokerID {
	for _, b := range ld.isr.members {
		f := ld.followers.progress[b]
		asksToLeave := f != nil && f.Leaving
		if asksToLeave && !f.Unfit { // an unfit follower has corrupt or lost records instead
			return b
		}
	}
	return id.NoBroker
}
