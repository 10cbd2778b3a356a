package zookeeper

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// A lagging follower loses power while installing a snapshot. One session expires before that
// snapshot and one during the install. After a restart, its znodes and sequence counters match the
// other nodes'.
func TestSessionsSurviveInterruptedSnapshotInstall(t *testing.T) {
	harness.Run(t, interruptSnapshotInstall)
}

func interruptSnapshotInstall(t *testing.T) {
	const snapshotBytes, brief = "metadata.log.max.record.bytes.between.snapshots", 4 * time.Second
	c := harness.Start(t, harness.Options{Nodes: 3, Struck: true, Properties: map[string]string{snapshotBytes: "32768"}})
	leader := c.Node(harness.Controller(t, c.Brokers()))
	follower, third := c.Node(leader.ID%3+1), c.Node((leader.ID+1)%3+1)
	z := newRetryingClient(t, leader)
	for _, path := range []string{"/held", "/counted", "/filler"} {
		z.create(path, 0)
	}
	z.hold("/held/stays", time.Hour)
	before := z.hold("/held/before", brief)
	z.forceSnapshots(follower) // its own snapshot now contains the ephemeral znode
	before.Abandon()
	follower.Kill()
	follower.Configure(map[string]string{snapshotBytes: "67108864"}) // from now on it takes no snapshot of its own
	counted := z.create("/counted/n-", zk.FlagSequence)
	z.delete(counted) // only the counter remembers it
	z.awaitGone("/held/before")

	during := z.hold("/held/during", brief)
	z.forceSnapshots(leader, third)
	had := newestSnapshot(t, follower, completeSnapshots)
	begun := max(had, newestSnapshot(t, follower, partialSnapshots))
	follower.Strike("disk=slow")
	follower.Start()
	for deadline := time.Now().Add(harness.StartLimit); newestSnapshot(t, follower, allSnapshots) <= begun; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the follower gets no snapshot")
		}
	}
	follower.Pause()
	_, lived := z.stats("/held")["/held/during"]
	during.Abandon()
	z.awaitGone("/held/during")
	within := newestSnapshot(t, follower, partialSnapshots) > begun && newestSnapshot(t, follower, completeSnapshots) == had
	follower.Kill() // may discard the partial file
	if !within || !lived {
		t.Fatalf("killed within the install: %t; the session lived until then: %t", within, lived)
	}

	follower.Strike("")
	follower.Start()
	c.AwaitServing()
	there := newRetryingClient(t, follower)
	if next := there.create("/counted/n-", zk.FlagSequence); next <= counted {
		t.Errorf("%s was made after %s", next, counted)
	}
	if newestSnapshot(t, follower, completeSnapshots) == had {
		t.Error("the follower has caught up without a snapshot")
	}
	if held := slices.Sorted(maps.Keys(there.stats("/held"))); !slices.Equal(held, []string{"/held", "/held/stays"}) {
		t.Errorf("the follower shows %v, and only the session of /held/stays lives", held)
	}
	for _, path := range []string{"/held", "/counted", "/filler"} {
		if got, want := there.stats(path), z.stats(path); !maps.Equal(got, want) {
			t.Errorf("the follower shows\n%+v\nand another node\n%+v", got, want)
		}
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	sameHashes(t, follower, leader, third)
}

// Names of snapshot files. They begin with the index of their last entry.
const (
	completeSnapshots = "*.snap"
	partialSnapshots  = "*.snap.tmp"
	allSnapshots      = "*.snap*"
)

// newestSnapshot is the highest index among some of a node's snapshot files; 0 if there is none.
func newestSnapshot(t *testing.T, n *harness.Node, pattern string) (newest uint64) {
	t.Helper()
	names, err := n.FS().ReadDir(filepath.Join(fixture.RaftDir(n), "snapshots"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if match, _ := filepath.Match(pattern, name); !match { // the patterns are valid
			continue
		}
		var index uint64
		if _, err := fmt.Sscanf(name, "%d-", &index); err != nil {
			t.Fatal(name, err)
		}
		newest = max(newest, index)
	}
	return newest
}

// sameHashes compares the state hashes of stopped nodes at each log entry that they have in common.
func sameHashes(t *testing.T, n *harness.Node, others ...*harness.Node) {
	t.Helper()
	type entry struct {
		index id.Index
		term  id.Term
	}
	hashes := func(n *harness.Node) map[entry]uint64 {
		all := map[entry]uint64{}
		if err := raftmeta.Hashes(n.RealCopy(fixture.RaftDir(n)), func(index id.Index, term id.Term, hash uint64) { all[entry{index, term}] = hash }); err != nil {
			t.Fatal(err)
		}
		return all
	}
	own, compared := hashes(n), 0
	for _, other := range others {
		for e, theirs := range hashes(other) {
			if hash, has := own[e]; has {
				if compared++; hash != theirs {
					t.Fatalf("after entry %d node %d has another state than node %d", e.index, n.ID, other.ID)
				}
			}
		}
	}
	if compared == 0 {
		t.Errorf("node %d has no entry in common with the others", n.ID)
	}
}

// retryingClient is a ZooKeeper client of one node that retries failed requests.
type retryingClient struct {
	t    *testing.T
	at   *harness.Node
	conn *zk.Conn
}

func newRetryingClient(t *testing.T, at *harness.Node) retryingClient {
	return retryingClient{t, at, fixture.DialZK(t, at.ZooKeeper)}
}

// until retries ask until it succeeds or returns one of repeated, which mean that an earlier
// attempt succeeded.
func (z retryingClient) until(ask func() error, repeated ...error) {
	z.t.Helper()
	testtool.Eventually(z.t, harness.StartLimit, func() error {
		if err := ask(); !slices.Contains(repeated, err) {
			return err
		}
		return nil
	})
}

func (z retryingClient) create(path string, flags int32) (made string) {
	z.t.Helper()
	z.until(func() (err error) {
		made, err = z.conn.Create(path, nil, flags, zk.WorldACL(zk.PermAll))
		return err
	}, zk.ErrNodeExists)
	return made
}

func (z retryingClient) delete(path string) {
	z.t.Helper()
	z.until(func() error { return z.conn.Delete(path, -1) }, zk.ErrNoNode)
}

// hold makes an ephemeral node in a session of its own.
func (z retryingClient) hold(path string, timeout time.Duration) (s *rawzk.Session) {
	z.t.Helper()
	open := func() {
		s = rawzk.NewSession([]string{z.at.ZooKeeper}, timeout, func(addr string) (net.Conn, error) { return harness.DialTimeout("tcp", addr, time.Minute) })
		z.t.Cleanup(s.Abandon)
	}
	open()
	z.until(func() error {
		err := s.Create(path, nil, jute.FlagEphemeral)
		if errors.Is(err, rawzk.ErrExpired) {
			open()
		}
		return err
	}, rawzk.ErrNodeExists)
	return s
}

func (z retryingClient) awaitGone(ephemeral string) {
	z.t.Helper()
	z.until(func() error {
		if _, _, err := z.conn.Get(ephemeral); !errors.Is(err, zk.ErrNoNode) {
			return fmt.Errorf("%s has not gone: %v", ephemeral, err)
		}
		return nil
	})
}

// stats syncs, then returns the Stat of a znode and of each child.
func (z retryingClient) stats(path string) (all map[string]zk.Stat) {
	z.t.Helper()
	z.until(func() error {
		if _, err := z.conn.Sync(path); err != nil {
			return err
		}
		children, stat, err := z.conn.Children(path)
		if err != nil {
			return err
		}
		all = map[string]zk.Stat{path: *stat}
		for _, child := range children {
			if _, stat, err = z.conn.Get(path + "/" + child); err != nil {
				return err
			}
			all[path+"/"+child] = *stat
		}
		return nil
	})
	return all
}

// forceSnapshots writes until each node has taken three more snapshots. The first may be under way
// already, and the log behind the last may not be deleted yet.
func (z retryingClient) forceSnapshots(nodes ...*harness.Node) {
	z.t.Helper()
	for range 3 {
		had := map[*harness.Node]uint64{}
		for _, n := range nodes {
			had[n] = newestSnapshot(z.t, n, completeSnapshots)
		}
		z.until(func() error {
			for range 4 {
				if _, err := z.conn.Set("/filler", make([]byte, 4<<10), -1); err != nil {
					return err
				}
			}
			for _, n := range nodes {
				if newestSnapshot(z.t, n, completeSnapshots) == had[n] {
					return fmt.Errorf("node %d takes no snapshot", n.ID)
				}
			}
			return nil
		})
	}
}
