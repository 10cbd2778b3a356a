package replica

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/cluster/stepaside"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has the planned transfers of leadership: when this broker shuts down, is demoted, or cannot write.
// A leader whose own log is unusable resigns instead (resign.go). elector.go explains the verdicts of
// stepaside.
//
// The rest serves partition.Manager.HandOver, which delays a shutdown until every electable follower has the
// records that were acknowledged with acks=1, and until demoted brokers have joined the ISRs that need them.

// maxElections bounds the leadership transfers in one command.
const maxElections = 1024

// TransferLeadership elects another ISR member for each chosen replica that leads. It returns the
// number of transfers, and whether some remain to be retried.
func (s *Set) TransferLeadership(
	ctx context.Context, fault stepaside.Fault, chosen func(*Replica) bool,
) (transferred int, again bool) {
	var elections []*statepb.Election
	// The candidates' fetches have reported their disks, so one probe of each broker is enough.
	probed := map[id.BrokerID]stepaside.Condition{}
	probe := func(b id.BrokerID) stepaside.Condition {
		if _, known := probed[b]; !known {
			probed[b] = stepaside.Unknown
			reachable := s.elector.reachable(ctx, b)
			if reachable {
				probed[b] = stepaside.Working
			}
		}
		return probed[b]
	}
	for _, r := range s.All() {
		if !chosen(r) {
			continue
		}
		r.mu.Lock()
		row, writers := r.lead.writableSuccessors()
		r.mu.Unlock()
		// No broker is probed if the leader would have to stay even with all candidates working.
		beforeProbes := stepaside.Situation{
			Fault: fault, Action: stepaside.Transfer, MinISR: r.Meta.minISR(),
			Others: stepaside.Tally{Unknown: len(writers)},
		}
		if stepaside.Decide(beforeProbes) == stepaside.Stay {
			continue
		}
		to, verdict := firstSuccessor(fault, writers, probe)
		if verdict != stepaside.Go {
			continue
		}
		if len(elections) == maxElections {
			again = true
			break
		}
		elections = append(elections, &statepb.Election{
			TopicId: r.TopicID[:], Partition: r.ID.Partition, PartitionEpoch: int32(row.Epoch), Leader: int32(to),
		})
	}
	if len(elections) == 0 {
		return 0, false
	}
	transferred = s.elector.elect(ctx, elections...)
	if transferred > 0 {
		s.env.Log.Info("transferred partition leadership", slog.Int("partitions", transferred),
			slog.Int("remaining", len(elections)-transferred), slog.String("reason", fault.String()))
	}
	return transferred, again || transferred < len(elections)
}

// writableSuccessors lists the other live ISR members that can write, longest log first, or none if
// this replica does not lead. It keeps leading until the election is applied, and stays in the ISR
// until its fetches ask the next leader to remove it.
func (ld *leadership) writableSuccessors() (row *state.Partition, successors []id.BrokerID) {
	row = ld.meta.Row()
	if ld.leads(-1) != nil || ld.tenure.resigning {
		return row, nil
	}
	var need id.Offset // after a disk fault, any successor is better than none
	if ld.shuttingDown.Load() {
		need = ld.tenure.acks.acked
	}
	return row, new(ld.input(0)).Successors(need)
}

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
