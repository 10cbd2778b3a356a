package control

import (
	"context"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// CodeNotTakenIn rejects a join that needs operator action. It is not retriable.
const CodeNotTakenIn peer.Code = peer.FirstHandlerCode

// Join adds the node that will register with c as a non-voter. It returns a *peer.Error with
// CodeNotTakenIn if operator action is needed.
func (q *Quorum) Join(ctx context.Context, c *statepb.RegisterBroker) error {
	v := q.view()
	if !q.leads.Load() || v.ClusterID() == "" {
		return &peer.Error{Code: peer.CodeNotLeader, Message: "this node is not the active controller yet: retry"}
	}
	s := raftmeta.Server{ID: id.DirectoryID(c.DirectoryId), Addr: address(c.Cluster.GetHost(), c.Cluster.GetPort())}
	if why := v.RefusesBroker(c); why != "" {
		b, ok := v.Broker(id.BrokerID(c.WantedId))
		idHeldByOther := ok && b.Liveness == state.Live && b.Directory != s.ID
		if idHeldByOther && (c.Replace || q.respondsInPlaceOf(ctx, s, b)) { // retriable: the holder may soon be fenced
			return fmt.Errorf("broker %d is live, or was recently, with data directory %s: stop it before replacing it", b.ID, b.Directory)
		}
		return joinRejected("%s", why)
	}
	if err := q.cfg.Dial(ctx, s); err != nil {
		return fmt.Errorf("the Raft leader cannot reach this node at its advertised address %s: %w: "+
			"correct its cluster.advertised.listener (if it is not set, advertised.listeners) or check the network", s.Addr, err)
	}
	q.readdress(ctx, v)
	// Resolve each conflict with an existing member, over the address or the broker ID, before adding s.
	for _, m := range q.cfg.Raft.Members() {
		b, known := v.BrokerByDirectory(m.ID)
		sameAddress := m.Addr == s.Addr
		takesBrokerID := known && (c.Replace || b.Liveness == state.Unregistered) && int32(b.ID) == c.WantedId
		takesAddress := sameAddress && (!m.Voter || c.Replace)
		switch {
		case m.ID == s.ID: // it has joined already
			return nil
		case sameAddress && known && b.Liveness == state.Live:
			return fmt.Errorf("%s was recently used by broker %d: retry", s.Addr, b.ID)
		case sameAddress && known && b.Liveness == state.Fenced && !m.Voter && !c.Replace:
			// The offline broker must stay a member in order to return at another address, but Raft
			// requires unique addresses.
			q.cfg.Log.Warn("a new node has the address of an offline broker", "broker", b.ID, "address", s.Addr, "new", s.ID)
			// For an existing member, AddNonvoter only changes the address.
			if err := q.cfg.Raft.AddNonvoter(ctx, raftmeta.Server{ID: m.ID, Addr: placeholderAddress(m.ID)}); err != nil {
				return err
			}
		case takesBrokerID, takesAddress:
			// The member's address or broker ID has been taken over, so it will not return.
			q.cfg.Log.Warn("replacing a member's lost data directory", "lost", m.ID, "new", s.ID, "voter", m.Voter)
			if err := q.removeMember(ctx, m); err != nil {
				return err
			}
		case sameAddress: // only the operator may give up a voter
			name, flags := "a voter", "--replace"
			if known {
				name = fmt.Sprintf("broker %d, a voter", b.ID)
				flags = "--replace " + shell.Option("--node.id", b.ID)
			}
			return joinRejected("%s belongs to %s, which has another data directory (%s): "+
				"restore that directory or, only if it is permanently lost, start this node with %s to replace it",
				s.Addr, name, m.ID, flags)
		}
	}
	return q.cfg.Raft.AddNonvoter(ctx, s)
}

// removeMember removes m from the Raft configuration. For a voter it waits until the leases allow it.
func (q *Quorum) removeMember(ctx context.Context, m raftmeta.Member) error {
	remove := func() error { return q.cfg.Raft.RemoveServer(ctx, m.ID) }
	if m.Voter {
		return q.changeVoters(ctx, remove)
	}
	return remove()
}

// respondsInPlaceOf reports whether s responds at the address of b, which shows that b is dead though still
// marked live.
func (q *Quorum) respondsInPlaceOf(ctx context.Context, s raftmeta.Server, b *state.Broker) bool {
	return s.Addr == address(b.Cluster.Host, b.Cluster.Port) && q.cfg.Dial(ctx, s) == nil
}

func joinRejected(format string, args ...any) error {
	return &peer.Error{Code: CodeNotTakenIn, Message: fmt.Sprintf(format, args...)}
}
