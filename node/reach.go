package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/cluster"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/node/control"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// A node cannot verify its own advertised address, so peers probe it: before it joins, registers or
// becomes a voter, and when a Raft leader takes over.

const (
	// methodReach asks the callee to probe other nodes. The payload is []raftmeta.Server, where an
	// empty address means the one that the callee knows. The response is a control.Reached. Both
	// are JSON.
	methodReach = "node.reach"
	reachLimit  = 2 * time.Second // timeout of methodReach, including the callee's probes
	reachPause  = time.Second
)

// reason is an atomically updated description of a problem, for the log and the health endpoints.
// It is empty if there is no problem.
type reason struct{ p atomic.Pointer[string] }

func (r *reason) note(why string) { r.p.Store(&why) }

func (r *reason) text() string {
	if p := r.p.Load(); p != nil {
		return *p
	}
	return ""
}

// dial checks that node d responds at addr, or at its known address if addr is empty. It updates
// the address book if d responds at addr but not at the known address.
func (n *node) dial(ctx context.Context, d id.DirectoryID, addr string) error {
	if d == n.dir.Directory {
		return nil
	}
	if addr == "" {
		_, err := n.cluster.Probe(ctx, cluster.ToDirectory(d))
		return err
	}
	peer, err := n.cluster.Probe(ctx, cluster.ToAddr(addr))
	if err != nil {
		return err
	}
	if peer.Directory != d {
		return fmt.Errorf("a different node is listening there (%s)", peer.Directory)
	}
	if known, _ := n.cluster.Address(d); known != addr {
		if _, err := n.cluster.Probe(ctx, cluster.ToDirectory(d)); err != nil {
			n.cluster.SetAddress(d, addr)
		}
	}
	return nil
}

// reach probes nodes concurrently, and returns the failures along with this node's status.
func (n *node) reach(ctx context.Context, others []raftmeta.Server) control.Reached {
	n.mu.Lock()
	r := control.Reached{Serves: n.serving, Whole: n.raft.Hole() == "", Index: n.raft.View().Index(), Failed: map[id.DirectoryID]string{}}
	n.mu.Unlock()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, o := range others {
		wg.Go(func() {
			if err := n.dial(ctx, o.ID, o.Addr); err != nil {
				mu.Lock()
				r.Failed[o.ID] = err.Error()
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return r
}

func (n *node) handleReach(ctx context.Context, _ cluster.Peer, payload []byte) ([]byte, error) {
	var others []raftmeta.Server
	if err := json.Unmarshal(payload, &others); err != nil || len(others) > 1000 {
		return nil, fmt.Errorf("malformed reachability request for %d nodes: %w", len(others), err)
	}
	return json.Marshal(n.reach(ctx, others))
}

// askReach runs reach on the node at, which may be this one.
func (n *node) askReach(ctx context.Context, at id.DirectoryID, others []raftmeta.Server) (r control.Reached, err error) {
	if at == n.dir.Directory {
		return n.reach(ctx, others), nil
	}
	ctx, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	payload, err := json.Marshal(others)
	if err != nil {
		return r, err
	}
	b, err := n.cluster.Call(ctx, cluster.ToDirectory(at), methodReach, payload)
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal(b, &r)
}

// awaitReached blocks until another voter reaches this node at its advertised address, there is no
// other voter, or this node is to remain the Raft leader. It also blocks while the node is
// withdrawn.
func (n *node) awaitReached(ctx context.Context) error {
	for {
		reached, why := n.reached(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if (reached || n.quorum.Stays()) && !n.withdrawn.Load() {
			n.joinProblem.note("")
			return nil
		}
		pause := registerPause
		if n.withdrawn.Load() {
			pause = reachPause
		}
		if why != "" { // if no voter responded, keep the previous reason
			pause = reachPause
			n.joinProblem.note(why)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
	}
}

// reached reports whether any other voter can dial this node, or there is none. why describes their
// failures.
func (n *node) reached(ctx context.Context) (ok bool, why string) {
	me := raftmeta.Server{ID: n.dir.Directory, Addr: n.advertised()}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	type answer struct {
		from, failed string
		err          error
	}
	members := n.raft.Members()
	answers := make(chan answer, len(members))
	asked := 0
	for _, m := range members {
		if m.ID != me.ID && m.Voter {
			asked++
			wg.Go(func() {
				r, err := n.askReach(ctx, m.ID, []raftmeta.Server{me})
				answers <- answer{m.Addr, r.Failed[me.ID], err}
			})
		}
	}
	var whys []string
	for range asked {
		switch a := <-answers; {
		case a.err != nil:
		case a.failed == "":
			return true, ""
		default:
			whys = append(whys, fmt.Sprintf("from %s: %s", a.from, a.failed))
		}
	}
	if whys == nil {
		return asked == 0, ""
	}
	slices.Sort(whys)
	return false, fmt.Sprintf("other nodes cannot reach this node at its advertised address %s (%s): correct cluster.advertised.listener (if it is not set, "+
		"advertised.listeners) or check the network",
		me.Addr, strings.Join(whys, "; "))
}

// learnMembers fills gaps in the address book from the Raft configuration.
func (n *node) learnMembers() {
	for _, m := range append(n.raft.Members(), n.raft.FormerMembers()...) {
		if _, known := n.cluster.Address(m.ID); !known && m.ID != n.dir.Directory {
			if _, _, err := net.SplitHostPort(m.Addr); err == nil {
				n.cluster.SetAddress(m.ID, m.Addr)
			}
		}
	}
}
