package control

import (
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Quorum.Run calls these methods in each round, to keep the Raft configuration in step with the
// registered brokers. A step that fails is tried again in a later round. In a memberStatus, from the round's
// survey of the members, live is what the metadata says, and answers means that the member has responded.

func address(host string, port int32) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// readdress updates the addresses in the Raft configuration. Voters need them to find each other
// after a full cluster restart.
func (q *Quorum) readdress(ctx context.Context, v *state.View) {
	for _, m := range q.cfg.Raft.Members() {
		b, ok := v.BrokerByDirectory(m.ID)
		if !ok || b.Liveness != state.Live || b.Cluster.Port == 0 {
			continue
		}
		if now := address(b.Cluster.Host, b.Cluster.Port); now != m.Addr {
			// For an existing member, AddNonvoter only changes the address. A voter keeps its vote.
			if err := q.cfg.Raft.AddNonvoter(ctx, raftmeta.Server{ID: m.ID, Addr: now}); err != nil {
				q.cfg.Log.Warn("a member's new address is not in the Raft configuration yet", "broker", b.ID, "address", now, "error", err)
			}
		}
	}
}

// revokeUnregistered makes unregistered voters non-voters, so that other nodes can be promoted.
func (q *Quorum) revokeUnregistered(ctx context.Context, v *state.View) {
	for _, m := range q.cfg.Raft.Members() {
		if b, ok := v.BrokerByDirectory(m.ID); !m.Voter || !ok || b.Liveness != state.Unregistered {
			continue
		}
		q.cfg.Log.Info("revoking the vote of an unregistered voter", "directory", m.ID, "address", m.Addr)
		if err := q.changeVoters(ctx, func() error { return q.cfg.Raft.RevokeVote(ctx, m.ID) }); err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to revoke the vote of an unregistered voter; retrying", "directory", m.ID, "error", err)
		}
	}
}

// dismiss removes unregistered, unreachable non-voters, which Raft would otherwise dial forever. It
// reports whether no unregistered members remain.
func (q *Quorum) dismiss(ctx context.Context, v *state.View) (done bool) {
	done = true
	for _, m := range q.cfg.Raft.Members() {
		if b, ok := v.BrokerByDirectory(m.ID); !ok || b.Liveness != state.Unregistered {
			continue
		}
		// A voter must lose its vote first, and a node that still runs needs the log to register again.
		if m.Voter || q.cfg.Dial(ctx, raftmeta.Server{ID: m.ID}) == nil || q.cfg.Raft.RemoveServer(ctx, m.ID) != nil {
			done = false
			continue
		}
		q.cfg.Log.Info("removing an unregistered node from the Raft configuration", "directory", m.ID, "address", m.Addr)
	}
	return done
}

// readmit adds back dismissed brokers that are running again, since they need the log to register.
// It reports whether all were added.
// QuorumConfig.Heard lists the nodes that gossip considers alive.
func (q *Quorum) readmit(ctx context.Context, v *state.View) (done bool) {
	done = true
	for _, s := range q.cfg.Heard() {
		members := q.cfg.Raft.Members()
		_, wasBroker := v.BrokerByDirectory(s.ID)
		isMember := slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.ID == s.ID })
		if !wasBroker || isMember {
			continue
		}
		err := q.cfg.Dial(ctx, s)
		if slices.ContainsFunc(members, func(m raftmeta.Member) bool { return m.Addr == s.Addr }) {
			s.Addr = placeholderAddress(s.ID)
		}
		if err != nil || q.cfg.Raft.AddNonvoter(ctx, s) != nil {
			done = false
			continue
		}
		q.cfg.Log.Info("adding a previously unregistered node back to the Raft configuration", "directory", s.ID, "address", s.Addr)
	}
	return done
}

// placeholderAddress returns a unique dummy address for a member whose real one is in use by
// another.
func placeholderAddress(d id.DirectoryID) string { return "an unknown address (" + string(d) + ")" }

// forgetPredecessor removes the lost directory whose address and broker ID this node took over.
// Join normally does that, but a node restored from a backup does not join.
func (q *Quorum) forgetPredecessor(ctx context.Context, v *state.View) {
	self, ok := v.BrokerByDirectory(q.cfg.Self)
	if !ok {
		return
	}
	for _, m := range q.cfg.Raft.Members() {
		_, known := v.BrokerByDirectory(m.ID)
		hasOwnAddress := m.Addr == address(self.Cluster.Host, self.Cluster.Port)
		if known || m.Voter || !hasOwnAddress {
			continue
		}
		if err := q.cfg.Raft.RemoveServer(ctx, m.ID); err != nil && ctx.Err() == nil {
			q.cfg.Log.Warn("failed to remove a lost directory from the Raft configuration", "directory", m.ID, "error", err)
		}
	}
}

// absence tracks a voter that is neither live nor making progress on the metadata log.
type absence struct {
	since   time.Time
	applied id.Index // last reported applied index, or 0
}

// replace revokes the vote of a voter that has been unavailable for ReplaceAfter if there is a candidate, and
// reports whether it did. That precedes the promotion, because four voters with one down could not survive
// another failure.
// A candidate is a live, serving non-voter without a failed dial to or from a voter. A voter that still responds
// is kept if the others would lack a majority without it (needed).
func (q *Quorum) replace(ctx context.Context, surveyed []*memberStatus) bool {
	if q.cfg.ReplaceAfter <= 0 {
		return false
	}
	var lost *memberStatus
	for _, s := range voters(surveyed) {
		switch was, known := q.away[s.ID]; {
		case s.live || s.answers && s.Index >= q.view().Index(): // it is available
			delete(q.away, s.ID)
		case !known || s.answers && s.Index != was.applied: // it has just gone, or is catching up
			q.away[s.ID] = absence{time.Now(), s.Index}
		case time.Since(was.since) >= q.cfg.ReplaceAfter && !s.needed(surveyed):
			lost = s
		}
	}
	able := candidates(surveyed)
	if lost == nil || len(able) == 0 || hasVacancy(surveyed, q.view().Voters()) || ctx.Err() != nil {
		return false
	}
	q.cfg.Log.Warn("replacing a voter that has been unavailable for too long; it will rejoin as a non-voter",
		"away", lost.ID, "address", lost.Addr,
		"since", q.away[lost.ID].since, "metadata_stalled", lost.answers, "next", able[0].ID)
	if err := q.changeVoters(ctx, func() error { return q.cfg.Raft.RevokeVote(ctx, lost.ID) }); err != nil {
		q.cfg.Log.Warn("failed to revoke the vote of an unavailable voter; retrying", "directory", lost.ID, "error", err)
		return false
	}
	delete(q.away, lost.ID)
	return true
}
