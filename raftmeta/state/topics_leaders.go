package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file changes partitions' leaders and ISRs. An eligible replica is outside the ISR but has every committed
// record (KIP-966). A leader serves under a time-limited lease, and GraceNeeded makes a new one wait until its
// predecessors' leases have expired. Unclean and Unsure make it compare its log with the other replicas before it
// serves, and MetadataLost says that the cause is a loss of metadata.

// alterPartition is a leader's change of its ISR, compare-and-set on both epochs (KIP-497); stale
// members are refused by their broker epoch (KIP-903).
func (s *topicsOwner) alterPartition(c *statepb.AlterPartition) *statepb.Result {
	t, old, r := s.partitionByID(c.TopicId, c.Partition)
	if r != nil {
		return r
	}
	b, ok := s.read.brokers.get(keyU32(uint32(c.Broker)))
	if !ok || uint64(b.Epoch) != c.BrokerEpoch || b.Liveness != Live {
		return s.refuse(statepb.Code_FENCED, "broker %d is not live at epoch %d", c.Broker, c.BrokerEpoch)
	}
	//plant:replaced-isr skip if old.Leader != b.ID
	if old.Leader != b.ID || int32(old.LeaderEpoch) != c.LeaderEpoch || int32(old.Epoch) != c.PartitionEpoch {
		r := s.refuse(statepb.Code_STALE, "%s-%d: leader %d epoch %d, partition epoch %d",
			t.Name, c.Partition, old.Leader, old.LeaderEpoch, old.Epoch)
		r.Epoch = uint64(old.Epoch)
		return r
	}
	p := *old
	var isr []id.BrokerID
	for i, m := range c.Isr {
		member := id.BrokerID(m)
		row, ok := s.read.brokers.get(keyU32(uint32(m)))
		// A follower that restarted since it caught up may have lost records.
		namesEpoch := i < len(c.IsrEpochs) && c.IsrEpochs[i] != 0
		restarted := ok && namesEpoch && c.IsrEpochs[i] != uint64(row.Epoch)
		switch {
		case !slices.Contains(p.Replicas, member) || slices.Contains(isr, member):
			return s.refuse(statepb.Code_INVALID, "%s-%d: broker %d is no replica, or twice in the ISR",
				t.Name, c.Partition, m)
		//plant:former-incarnation condition !ok || row.Liveness != Live
		case !ok || row.Liveness != Live || restarted:
			return s.refuse(statepb.Code_FENCED, "%s-%d: broker %d is not live at the epoch given", t.Name, c.Partition, m)
		}
		isr = append(isr, member)
	}
	if !slices.Contains(isr, p.Leader) {
		return s.refuse(statepb.Code_INVALID, "%s-%d: the ISR lacks its leader", t.Name, c.Partition)
	}
	// The leader also reports its progress. Waited: the leases of its predecessors have expired. Begun: it has
	// compared its log with the other replicas. Alone: it is about to commit without the eligible replicas.
	if c.Waited {
		p.GraceNeeded = false
	}
	if c.Begun {
		p.Unclean, p.Unsure, p.MetadataLost = false, false, false
	}
	s.changeISR(t.Name, &p, isr)
	if c.Alone {
		p.clearEligible()
	}
	zx := s.zxid()
	s.putPartition(t, c.Partition, &p, zx)
	return &statepb.Result{Zxid: int64(zx), Epoch: uint64(p.Epoch)}
}

// electLeaders applies the controller's decisions, each on the partition epoch that it was decided on.
func (s *topicsOwner) electLeaders(c *statepb.ElectLeaders) *statepb.Result {
	res := &statepb.Result{}
	for _, e := range c.Elections {
		res.Parts = append(res.Parts, s.electLeader(e))
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

func (s *topicsOwner) electLeader(e *statepb.Election) *statepb.Result {
	t, old, r := s.partitionByID(e.TopicId, e.Partition)
	if r != nil {
		return r
	}
	// Only an unclean election may choose a replica that lacks committed records.
	candidate := id.BrokerID(e.Leader)
	liveReplica := s.read.liveBroker(candidate) && slices.Contains(old.Replicas, candidate)
	liveAndComplete := s.read.liveBroker(candidate) && old.HasCommitted(candidate)
	switch {
	case int32(old.Epoch) != e.PartitionEpoch:
		return s.refuse(statepb.Code_STALE, "%s-%d is at partition epoch %d, not %d",
			t.Name, e.Partition, old.Epoch, e.PartitionEpoch)
	case e.Unclean && !liveReplica:
		return s.refuse(statepb.Code_INVALID, "%s-%d: broker %d is no live replica", t.Name, e.Partition, e.Leader)
	case !e.Unclean && candidate >= 0 && !liveAndComplete:
		return s.refuse(statepb.Code_INVALID, "%s-%d: broker %d is not live in the ISR", t.Name, e.Partition, e.Leader)
	}
	p := *old
	if len(e.Isr) > 0 {
		p.ISR = nil
		for _, m := range e.Isr {
			p.ISR = append(p.ISR, id.BrokerID(m))
		}
		p.Eligible = without(p.Eligible, p.ISR) // replicas dropped here have bad disks and are not eligible
	}
	if e.Unclean {
		p.Unsure, p.MetadataLost = false, false // stop waiting for offline replicas
		p.clearEligible()
		if !slices.Contains(p.ISR, candidate) {
			p.ISR = []id.BrokerID{candidate}
		}
	}
	s.setLeader(&p, candidate, e.Resigned)
	p.Unclean = p.Unclean || e.Unclean
	s.putPartition(t, e.Partition, &p, s.zxid())
	return &statepb.Result{Epoch: uint64(p.Epoch)}
}

// setLeader starts a new leader epoch. resigned means that the previous leader has certainly
// stopped serving. Its own predecessors may not have, so GraceNeeded stays set until a leader
// reports that it has waited out their leases.
func (s *topicsOwner) setLeader(p *Partition, to id.BrokerID, resigned bool) {
	//plant:grace-forgotten p.GraceNeeded = false
	if p.Leader != id.NoBroker && !resigned {
		p.GraceNeeded = true
	}
	// If the new leader is only eligible, it becomes the whole ISR.
	p.promote(to)
	p.Leader = to
	if s.oldLevelForgetsUncleanElections() {
		p.Unclean = false
	}
	p.LeaderEpoch++
}

// failoverCause is what is known about a broker whose epoch has ended.
type failoverCause uint8

const (
	// brokerSilent may still be serving, so its successors must wait for its leases to expire.
	brokerSilent failoverCause = iota
	// brokerStopped has certainly stopped serving.
	brokerStopped
	// brokerRestartedIntact has stopped, and is back with every record that it acknowledged.
	brokerRestartedIntact
)

// failOverBroker removes a broker from all ISRs and moves its leaderships to the first live ISR
// member, or else to an eligible replica. The last ISR member stays until an eligible one leads.
//
// A broker that restarted intact stays in the ISRs, since all brokers may be restarting and the new
// leaders may be dead too. It leads again, in a new epoch, where no other ISR member can.
func (s *topicsOwner) failOverBroker(gone id.BrokerID, zx id.ZXID, cause failoverCause) {
	resigned := cause != brokerSilent
	returned := cause == brokerRestartedIntact
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		in := slices.Contains(old.ISR, gone)
		leaves := in && len(old.ISR) > 1 && !returned
		if !leaves && old.Leader != gone {
			return
		}
		p := *old
		if leaves {
			s.changeISR(t.Name, &p, without(p.ISR, []id.BrokerID{gone}))
		}
		if p.Leader == gone {
			orEligible := !returned
			s.setLeader(&p, s.nextLeader(&p, gone, orEligible), resigned)
		}
		s.putPartition(t, n, &p, zx)
	})
}

// nextLeader returns the first live ISR member other than not. If there is none and orEligible is set, it
// returns the first such eligible replica. Otherwise it returns NoBroker.
func (s *topicsOwner) nextLeader(p *Partition, not id.BrokerID, orEligible bool) id.BrokerID {
	may := func(b id.BrokerID) bool { return b != not && s.read.liveBroker(b) }
	for _, b := range p.Replicas {
		//plant:unclean condition may(b)
		if slices.Contains(p.ISR, b) && may(b) {
			return b
		}
	}
	if i := slices.IndexFunc(p.Eligible, may); orEligible && i >= 0 {
		return p.Eligible[i]
	}
	return id.NoBroker
}

// electReturned makes a newly registered broker the leader of the leaderless partitions whose
// committed records it has. alone clears their eligible replicas, so that it can expose its whole
// log at once instead of proposing a command for each of possibly thousands of partitions.
func (s *topicsOwner) electReturned(b id.BrokerID, zx id.ZXID, alone bool) {
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		if old.Leader == id.NoBroker && old.HasCommitted(b) && !s.read.awaitsFirstLeader(old, s.meta.Level) {
			p := *old
			const resigned = true // there is no leader to wait for
			s.setLeader(&p, b, resigned)
			if alone && len(p.ISR) == 1 {
				p.clearEligible()
			}
			s.putPartition(t, n, &p, zx)
		}
	})
}

// resumePartitions leaves every partition without a leader after metadata loss, in epochs above any
// that the lost entries may have issued.
func (s *topicsOwner) resumePartitions(next counterBase, zx id.ZXID) {
	resume := func(p *Partition) {
		p.Leader, p.GraceNeeded = id.NoBroker, true
		p.Unsure = s.meta.Level >= UnsureLevel
		p.MetadataLost = p.Unsure
		p.LeaderEpoch = id.LeaderEpoch(next.epoch(int32(p.LeaderEpoch)))
		p.Epoch = id.PartitionEpoch(next.epoch(int32(p.Epoch)))
		p.clearEligible() // the ISR may have committed more since
	}
	s.eachPartition(func(t *Topic, n int32, old *Partition) {
		p := *old
		resume(&p)
		s.putPartition(t, n, &p, zx)
	})
	s.changeDeletedPartitions(resume)
}
