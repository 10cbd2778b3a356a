package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/server/node/control"
)

// A node cannot verify its own advertised address, so peers probe it: before it joins, registers or
// becomes a voter, and when a Raft leader takes over.

const (
	// methodReach asks the callee to probe other nodes. The payload is []raftmeta.Server, where an
	// empty address means the one that the callee knows. The response is a control.Reached. Both
	// are JSON.
	methodReach  = "node.reach"
	ProbeTimeout = 2 * time.Second // timeout of methodReach, including the callee's probes
	maxProbed    = 1000            // nodes per request
)

// Dial checks that node d responds at addr, or at its known address if addr is empty. It updates
// the address book if d responds at addr but not at the known address.
func (nw *Network) Dial(ctx context.Context, d id.DirectoryID, addr string) error {
	if d == nw.Dir.Directory {
		return nil
	}
	if addr == "" {
		_, err := nw.Cluster.Probe(ctx, peer.ToDirectory(d))
		return err
	}
	remote, err := nw.Cluster.Probe(ctx, peer.ToAddr(addr))
	if err != nil {
		return err
	}
	if remote.Directory != d {
		return fmt.Errorf("a different node is listening there (%s)", remote.Directory)
	}
	if known, _ := nw.Cluster.Address(d); known != addr {
		if original, err := nw.Cluster.Probe(ctx, peer.ToDirectory(d)); err != nil {
			nw.Cluster.SetAddress(d, addr)
		} else if original.Incarnation != remote.Incarnation {
			return fmt.Errorf("it is a copy of the node at %s, which is running", known)
		}
	}
	return nil
}

// reach probes nodes concurrently, and returns the failures along with this node's status.
// Whole means that this node has lost no Raft state, so that it may vote.
func (nw *Network) reach(ctx context.Context, others []raftmeta.Server) control.Reached {
	r := control.Reached{
		Serves: nw.Life.Serving.Load(),
		Whole:  nw.Raft.Recovery.Hole() == "",
		Index:  nw.Raft.View().Index(),
		Failed: map[id.DirectoryID]string{},
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, o := range others {
		wg.Go(func() {
			if err := nw.Dial(ctx, o.ID, o.Addr); err != nil {
				mu.Lock()
				r.Failed[o.ID] = err.Error()
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return r
}

func (nw *Network) handleReach(ctx context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
	var others []raftmeta.Server
	if err := json.Unmarshal(payload, &others); err != nil {
		return nil, fmt.Errorf("malformed reachability request: %w", err)
	}
	if len(others) > maxProbed {
		return nil, fmt.Errorf("reachability request for %d nodes: the limit is %d", len(others), maxProbed)
	}
	return json.Marshal(nw.reach(ctx, others))
}

// ProbeFrom runs reach on the node at, which may be this one.
func (nw *Network) ProbeFrom(ctx context.Context, at id.DirectoryID, others []raftmeta.Server) (r control.Reached, err error) {
	if at == nw.Dir.Directory {
		return nw.reach(ctx, others), nil
	}
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	payload, err := json.Marshal(others)
	if err != nil {
		return r, err
	}
	b, err := nw.Cluster.Call(ctx, peer.ToDirectory(at), methodReach, payload)
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(b, &r)
	return r, err
}

// BrokenLinks describes each live peer that cannot dial this node, or that this node cannot call.
// It takes at most ProbeTimeout.
func (nw *Network) BrokenLinks(ctx context.Context) []string {
	me := raftmeta.Server{ID: nw.Dir.Directory, Addr: nw.Advertised()}
	live := nw.Raft.View().LiveBrokers()
	broken := make([]string, len(live))
	var wg sync.WaitGroup
	for i, b := range live {
		wg.Go(func() {
			r, err := nw.ProbeFrom(ctx, b.Directory, []raftmeta.Server{me})
			failure := r.Failed[me.ID]
			if err != nil {
				failure = err.Error()
			}
			if failure != "" {
				broken[i] = fmt.Sprintf("broker %d has not confirmed that it reaches this node at %s (%s): "+
					"wait until its DNS cache expires, or check the network",
					b.ID, me.Addr, failure)
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(broken, func(link string) bool { return link == "" })
}

// Reachable reports whether any other voter can dial this node, or there is none. why describes their
// failures.
// If no voter responds, ok is false and why is empty.
func (nw *Network) Reachable(ctx context.Context) (ok bool, why string) {
	me := raftmeta.Server{ID: nw.Dir.Directory, Addr: nw.Advertised()}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	type answer struct {
		from, failed string
		err          error
	}
	members := nw.Raft.Members()
	answers := make(chan answer, len(members))
	asked := 0
	for _, m := range members {
		if m.ID != me.ID && m.Voter {
			asked++
			wg.Go(func() {
				r, err := nw.ProbeFrom(ctx, m.ID, []raftmeta.Server{me})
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
	return false, fmt.Sprintf("other nodes cannot reach this node at its advertised address %s (%s): "+
		"correct cluster.advertised.listener (if it is not set, advertised.listeners) or check the network",
		me.Addr, strings.Join(whys, "; "))
}
