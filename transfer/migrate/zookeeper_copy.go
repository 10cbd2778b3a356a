package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// The final copy of the znodes comes from the files of the stopped ensemble. ZooKeeper acknowledges
// a write once a quorum has logged it, so the server with the highest zxid in any quorum has them all.

const methodFinalCopy = "migrate.znodes.copy"

// finalCopy is the content of one stopped server's files.
type finalCopy struct {
	Server *zooKeeperServer // nil on a host without one
	Zxid   int64
	Tree   *zkclient.Tree // nil in a message whose receivers do not need it
}

// serveFinalCopy lets the coordinator download this host's packed finalCopy.
func serveFinalCopy(port *peer.Cluster, packed func() ([]byte, error)) {
	handleNumber(port, methodFinalCopy, func(offset int) ([]byte, error) {
		data, err := packed()
		return chunk(data, offset), err
	})
}

// readFinalTree is readTree for Adopt. The result is Live if ZooKeeper can still acknowledge writes.
func (zr *znodeReader) readFinalTree(ctx context.Context) (*zkclient.Tree, error) {
	if zr.ZooKeeperFiles != nil {
		return zr.readTree(ctx)
	}
	addrs := zr.ZooKeeper.Addrs
	if zr.ZooKeeperOnly {
		addrs = []string{zr.zooKeeperListen}
	}
	// During a switch ZooKeeper is dead, and it is the agent that holds its port open.
	running := !zr.frozen && slices.ContainsFunc(addrs, func(addr string) bool { return listening(ctx, addr) })
	knowsPeers := zr.record.Phase != "" && zr.AdoptedConfig != nil
	needsOthersFiles := !running && !zr.ZooKeeperOnly // a host without a broker only offers its own
	if knowsPeers && needsOthersFiles {
		return zr.gatherTree(ctx)
	}
	tree, err := zr.readTree(ctx)
	if err == nil && running {
		tree.Live = true
	}
	return tree, err
}

// gatherTree returns the newest copy that any host has. All brokers must call it at the same time.
func (zr *znodeReader) gatherTree(ctx context.Context) (*zkclient.Tree, error) {
	c, err := zr.AdoptedConfig()
	if err != nil {
		return nil, err
	}
	own := finalCopy{Server: zr.record.Server}
	if zr.ZooConfig != "" {
		own.Server, err = readServer(zr.ZooConfig, absolute("."))
		if err != nil {
			return nil, err
		}
	}
	if own.Server != nil {
		own.Tree, err = own.Server.readTree()
		if err != nil {
			return nil, fmt.Errorf("%w (%s)", err, otherCopies)
		}
		own.Zxid = own.Tree.Zxid
	}
	port, err := commandPort(zr.record.plan, c)
	if err != nil {
		return nil, err
	}
	peers := maps.Clone(zr.record.Peers)
	maps.DeleteFunc(peers, func(b id.BrokerID, _ string) bool {
		return slices.Contains(zr.Without, b) && b != zr.record.Node
	})
	g := newGathering(port, zr.record.Node, peers, zr.record.SeparateServers, own)
	g.waiting = zr.Waiting
	if err := port.Start(); err != nil {
		return nil, err
	}
	defer port.Stop()
	return g.run(ctx)
}

const otherCopies = "to use other files, copy those of ZooKeeper's last leader to every broker and pass --zookeeper-files"

// gathering is the exchange in which the brokers choose the final copy.
// An offer has only a server and its zxid. The coordinator downloads a tree only if some broker lacks the newest.
type gathering struct {
	exchange[finalCopy, finalCopy]
	own      finalCopy
	separate []string              // cluster ports of the ZooKeeper hosts without a broker
	fetched  map[string]*finalCopy // from those hosts
}

func newGathering(
	port *peer.Cluster, self id.BrokerID, peers map[id.BrokerID]string, separate []string, own finalCopy,
) *gathering {
	g := &gathering{own: own, separate: separate, fetched: map[string]*finalCopy{}}
	g.exchange = exchange[finalCopy, finalCopy]{
		name:   "migrate.znodes",
		port:   port,
		self:   self,
		peers:  peers,
		decide: g.choose,
		remedy: "with ZooKeeper stopped, run `barnabas migrate adopt` on all brokers at the same time",
	}
	g.register()
	serveFinalCopy(port, sync.OnceValues(func() ([]byte, error) { return pack(own) }))
	return g
}

func (g *gathering) run(ctx context.Context) (*zkclient.Tree, error) {
	// The token that identifies the offer is random, so no decision of an earlier run is accepted.
	chosen, err := g.agree(ctx, &finalCopy{Server: g.own.Server, Zxid: g.own.Zxid}, rand.Text())
	if errors.Is(err, errNotIncluded) {
		return nil, fmt.Errorf("%w: %s", err, g.remedy)
	} else if err != nil {
		return nil, err
	}
	if g.self == g.coordinator() {
		g.linger(ctx, coordinatorLinger)
	}
	return cmp.Or(chosen.Tree, g.own.Tree), nil
}

// choose returns the newest copy of a quorum, without its Tree if every broker has that already.
func (g *gathering) choose(ctx context.Context, offerOf func(id.BrokerID) (*finalCopy, error)) (*finalCopy, error) {
	absent := g.fetchSeparate(ctx)
	copies := maps.Clone(g.fetched)
	for b, addr := range g.peers {
		offer, err := offerOf(b)
		if err != nil {
			return nil, err
		}
		copies[addr] = offer
	}
	holder, err := newestOfQuorum(copies)
	if err != nil && len(absent) > 0 {
		return nil, fmt.Errorf("%w from %s, and %w: "+
			"run `barnabas migrate adopt --config FILE` and then `barnabas server --config FILE` there (%s)",
			errTransfer, strings.Join(absent, ", "), err, otherCopies)
	} else if err != nil {
		return nil, fmt.Errorf("%w: pass --zoo-cfg on the other servers' hosts (%s)", err, otherCopies)
	}
	newest := *copies[holder]
	lacks := func(b id.BrokerID) bool { return copies[g.peers[b]].Zxid < newest.Zxid }
	switch {
	case newest.Tree != nil: // it comes from a separate host, and has been downloaded
	case !slices.ContainsFunc(g.participants(), lacks): // each broker uses its own
	case !lacks(g.self):
		newest = g.own
	default:
		if err := download(ctx, g.port, holder, methodFinalCopy, &newest); err != nil {
			return nil, fmt.Errorf("%w from %s: %w", errTransfer, holder, err)
		}
	}
	return &newest, nil
}

// fetchSeparate downloads the copies of the ZooKeeper hosts, and returns the hosts that supply none.
func (g *gathering) fetchSeparate(ctx context.Context) (absent []string) {
	for _, addr := range g.separate {
		if g.fetched[addr] != nil {
			continue
		}
		c := new(finalCopy)
		obtained := listening(ctx, addr) && download(ctx, g.port, addr, methodFinalCopy, c) == nil
		if obtained {
			g.fetched[addr] = c
		} else {
			absent = append(absent, addr)
		}
	}
	return absent
}

// newestOfQuorum returns the key of the copy with the highest zxid. It fails if the copies are too few
// to include every acknowledged write.
func newestOfQuorum(copies map[string]*finalCopy) (holder string, err error) {
	present := map[int]bool{}
	for key, c := range copies {
		if c.Server == nil {
			continue
		}
		present[c.Server.ID] = true
		if holder == "" || c.Zxid > copies[holder].Zxid {
			holder = key
		}
	}
	if holder == "" {
		return "", errors.New("no host has supplied the files of a ZooKeeper server")
	}
	s := copies[holder].Server
	missing := slices.DeleteFunc(slices.Clone(s.Voters), func(n int) bool { return present[n] })
	if len(s.Voters)-len(missing) < s.Quorum {
		return "", fmt.Errorf("acknowledged writes may be missing without the files of ZooKeeper servers %v", missing)
	}
	return holder, nil
}

// warnOfWriters names what an adoption from a running ZooKeeper may lose.
func (in *inspection) warnOfWriters() {
	if !in.tree.Live {
		return
	}
	remedy := "to lose nothing, stop ZooKeeper and repeat this command on all hosts"
	if in.plan.SharedEnsemble {
		remedy = "stop the clients that will move to barnabas, and repeat this command"
	}
	dayAgo := time.Now().Add(-24 * time.Hour)
	if writers := in.cluster.OtherWriters(in.tree, dayAgo.UnixMilli()); len(writers) > 0 {
		in.findings.warn(remedy, "ZooKeeper is still running, so the clients that use %s lose their sessions, "+
			"their locks and their writes from now on",
			display.Abbreviate(writers))
	}
}
