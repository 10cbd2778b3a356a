package replica

import (
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// This file serves the controlled shutdown of this broker or another (partition.Manager.HandOver). That waits until
// every electable follower, one in the ISR or an eligible leader replica, has the records that were acknowledged
// with acks=1. It also waits until brokers that an operator has demoted have joined the ISRs that need them.
//
// leadership.input returns the leader's log, ISR and followers as a replication.Leader, which makes the decisions.

// FollowersBehind lists the brokers that could be elected for a partition led here although they lack
// acknowledged records. Those outside the ISR lose their eligibility.
// The call itself proposes that change.
func (s *Set) FollowersBehind() []id.BrokerID {
	behind, now := map[id.BrokerID]bool{}, s.env.Clock.Boot()
	for _, r := range s.All() {
		r.mu.Lock()
		for b := range r.lead.followers.progress {
			if r.lead.lacksAcked(b) {
				behind[b] = true
				r.lead.considerISR(now)
			}
		}
		r.mu.Unlock()
	}
	return slices.Sorted(maps.Keys(behind))
}

// AwaitDemoted reports whether a partition led here needs a demoted follower in its ISR before a broker stops.
// It does not block, and proposes the ISR changes that are possible now.
func (s *Set) AwaitDemoted(stopping id.BrokerID) (wait bool) {
	now := s.env.Clock.Boot()
	if _, quorum := s.env.Lease().Held(now); !quorum { // no ISR can change
		return false
	}
	for _, r := range s.All() {
		r.mu.Lock()
		if r.lead.leads(-1) == nil && new(r.lead.input(now)).AwaitsDemoted(stopping) {
			wait = true
			r.lead.considerISR(now)
		}
		r.mu.Unlock()
	}
	return wait
}

// lacksAcked reports whether this replica leads, and a follower that can be elected may lack acknowledged records.
func (ld *leadership) lacksAcked(b id.BrokerID) bool {
	return ld.leads(-1) == nil && new(ld.input(0)).Behind(b, ld.tenure.acks.acked, ld.store.hw)
}

// isStopping reports whether another broker, at this broker epoch, has announced its shutdown.
func (s *shared) isStopping(peer lease.Member) bool {
	epoch, ok := s.stoppingPeers.Load(peer.Broker)
	return ok && epoch.(id.BrokerEpoch) == peer.Epoch
}

// IsStopping reports whether another broker has announced its shutdown through PeerStopping.
func (s *Set) IsStopping(peer lease.Member) bool { return s.isStopping(peer) }

// BeginShutdown makes acks=1 writes wait for the followers from now on.
func (s *Set) BeginShutdown() { s.shuttingDown.Store(true) }

// ShuttingDown reports whether BeginShutdown was called.
func (s *Set) ShuttingDown() bool { return s.shuttingDown.Load() }

// PeerStopping records another broker's controlled shutdown, and reports whether it must keep replicating for now.
func (s *Set) PeerStopping(from id.BrokerID, epoch id.BrokerEpoch) (wait bool) {
	s.stoppingPeers.Store(from, epoch)
	self, _ := s.env.Self()
	now := s.env.Clock.Boot()
	for _, r := range s.All() {
		r.mu.Lock()
		if f := r.lead.followers.progress[from]; f != nil {
			f.Stopping = true
			if r.lead.lacksAcked(from) {
				wait = true
				r.lead.considerISR(now)
			}
		}
		// A replica that is elected but does not lead yet may still need the sender's last records.
		takingOver := r.lead.role == Following && r.Row().Leader == self
		wait = wait || takingOver
		r.mu.Unlock()
	}
	return wait
}
