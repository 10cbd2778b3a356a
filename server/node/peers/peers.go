// Package peers observes the other nodes through the cluster (inter-node) port, which package peer implements.
// Network discovers their addresses, probes reachability in both directions and sends queries to all brokers.
// LogEnds asks the partition leaders for their high watermarks, ClockPoller compares the voters' clocks, and
// Isolation decides whether this broker is cut off. The package never changes the metadata. All methods are
// safe for concurrent use.
package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/idle"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
	"github.com/barnabas-mq/barnabas/server/node/lifecycle"
)

// Deps holds the dependencies of Network.
type Deps struct {
	Config  config.Config
	Log     *slog.Logger
	Dir     *datadir.Dir
	Cluster *peer.Cluster
	Raft    *raftmeta.Node
	Life    *lifecycle.State
}

// Network probes and queries the other nodes, and maintains the address book.
type Network struct {
	Deps
	gossip atomic.Pointer[peer.Gossip] // nil until Discover runs
}

// New registers RPC handlers, so it must be called before the cluster port starts.
func New(d Deps) *Network {
	nw := &Network{Deps: d}
	nw.Cluster.Handle(methodReach, nw.handleReach)
	return nw
}

// JoinPause is the delay between attempts to join a cluster.
const JoinPause = 500 * time.Millisecond

// IsMember reports whether d belongs to a registered broker, live or not.
func IsMember(v *state.View, d id.DirectoryID) bool {
	b, known := v.BrokerByDirectory(d)
	return known && b.Liveness != state.Unregistered
}

// Member is a Raft member as observed by this node.
type Member struct {
	kafka.QuorumMember
	Addr string
}

func (m Member) Name() string {
	if m.Broker == id.NoBroker {
		return m.Addr
	}
	return fmt.Sprintf("broker %d at %s", m.Broker, m.Addr)
}

// ProbeMembers probes all Raft members except unregistered non-voters. A voter that has lost
// committed entries, and so does not vote, counts as not responding.
func (nw *Network) ProbeMembers(ctx context.Context) []Member {
	v := nw.Raft.View()
	var wg sync.WaitGroup
	members := slices.DeleteFunc(nw.Raft.Members(), func(m raftmeta.Member) bool {
		b, ok := v.BrokerByDirectory(m.ID)
		return ok && !m.Voter && b.Liveness == state.Unregistered
	})
	all := make([]Member, len(members))
	for i, m := range members {
		all[i] = Member{kafka.QuorumMember{Broker: id.NoBroker, Directory: m.ID, Votes: m.Voter}, m.Addr}
		if b, ok := v.BrokerByDirectory(m.ID); ok {
			all[i].Broker = b.ID
		}
		wg.Go(func() {
			r, err := nw.ProbeFrom(ctx, m.ID, nil)
			all[i].Answers, all[i].Index = err == nil && (r.Whole || !m.Voter), r.Index
		})
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b Member) int { return int(a.Broker) - int(b.Broker) })
	return all
}

// DescribeQuorum is kafka.Deps.Quorum.
func (nw *Network) DescribeQuorum(ctx context.Context) kafka.Quorum {
	v, lead := nw.Raft.View(), nw.Raft.Leader()
	q := kafka.Quorum{Leader: id.NoBroker, Term: lead.Term, Index: v.Index()}
	if b, ok := v.BrokerByDirectory(lead.ID); ok {
		q.Leader = b.ID
	}
	for _, m := range nw.ProbeMembers(ctx) {
		q.Members = append(q.Members, m.QuorumMember)
	}
	return q
}

// Reply is one broker's response to a Query.
type Reply[T any] struct {
	Value T
	Err   error
}

// Request is an RPC to send to all brokers.
type Request struct {
	Method  string
	Payload []byte
	Bulk    bool // the responses may be large enough to delay heartbeats
	Fenced  bool // include fenced brokers
}

// Query calls all other live brokers concurrently and decodes their JSON responses.
func Query[T any](ctx context.Context, nw *Network, req Request) map[id.BrokerID]Reply[T] {
	call := nw.Cluster.Call
	if req.Bulk {
		call = nw.Cluster.CallBulk
	}
	out := map[id.BrokerID]Reply[T]{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, b := range nw.Raft.View().RegisteredBrokers() {
		asked := b.Liveness == state.Live || b.Liveness == state.Fenced && req.Fenced
		if b.ID == nw.Life.BrokerID() || !asked {
			continue
		}
		wg.Go(func() {
			ctx, cancel := idle.WithTimeout(ctx, QueryTimeout)
			defer cancel()
			var t Reply[T]
			text, err := call(ctx, peer.ToBroker(b.ID), req.Method, req.Payload)
			if t.Err = err; err == nil {
				t.Err = json.Unmarshal(text, &t.Value)
			}
			mu.Lock()
			defer mu.Unlock()
			out[b.ID] = t
		})
	}
	wg.Wait()
	return out
}

// IsVoter reports whether this node is a voter.
func (nw *Network) IsVoter() bool {
	return slices.ContainsFunc(nw.Raft.Members(), func(m raftmeta.Member) bool { return m.Voter && m.ID == nw.Dir.Directory })
}

// IsController consults Raft, because an isolated controller's view still names it as controller.
func (nw *Network) IsController() bool { return nw.Raft.Leader().ID == nw.Dir.Directory }

func HostPort(p state.Endpoint) string {
	return net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port)))
}

// Advertised is the address of the cluster port that other nodes dial.
func (nw *Network) Advertised() string {
	if nw.Config.ClusterAdvertise != "" {
		return nw.Config.ClusterAdvertise
	}
	return nw.Cluster.Addr().String()
}
