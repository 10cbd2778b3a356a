package zookeeper

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// creator creates sequential znodes with unique tags. A failed create may have been applied, but at
// most once.
type creator struct {
	made, unknown map[string]bool
}

func (cr *creator) run(c *zk.Conn, name string, pause *atomic.Int64, stop <-chan struct{}) {
	for i := 0; ; i++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(pause.Load())):
		}
		tag := fmt.Sprintf("%s-%d", name, i)
		if _, err := c.Create("/seq/s-", []byte(tag), zk.FlagSequence, zk.WorldACL(zk.PermAll)); err != nil {
			cr.unknown[tag] = true
			time.Sleep(20 * time.Millisecond)
		} else {
			cr.made[tag] = true
		}
	}
}

// Sessions and writes survive when the Raft leader is killed every five seconds, and then frozen.
func TestSessionsOverFailOvers(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		addrs := fixture.ZKAddrs(c)
		acl := zk.WorldACL(zk.PermAll)
		admin := fixture.DialZK(t, addrs...)
		for _, p := range []string{"/live", "/seq"} {
			if _, err := admin.Create(p, nil, 0, acl); err != nil {
				t.Fatal(err)
			}
		}
		// Sessions that write nothing but an ephemeral, spread over the nodes.
		var idle []*zk.Conn
		var ids []int64
		for i := range 50 {
			s := fixture.DialZK(t, addrs[i%3], addrs[(i+1)%3], addrs[(i+2)%3])
			if _, err := s.Create(fmt.Sprintf("/live/%d", i), nil, zk.FlagEphemeral, acl); err != nil {
				t.Fatal(err)
			}
			idle, ids = append(idle, s), append(ids, s.SessionID())
		}
		// Writers.
		stop := make(chan struct{})
		var wg sync.WaitGroup
		var writers []*creator
		var pause atomic.Int64 // between the creates of a writer
		for i := range 3 {
			cr := &creator{made: map[string]bool{}, unknown: map[string]bool{}}
			writers = append(writers, cr)
			conn := fixture.DialZK(t, addrs...)
			wg.Go(func() { cr.run(conn, fmt.Sprintf("w%d", i), &pause, stop) })
		}
		stopWriting := sync.OnceFunc(func() { close(stop); wg.Wait() })
		defer stopWriting()
		// amidWrites injects a fault into the Raft leader while every writer has a create in flight.
		amidWrites := func(fault func(*harness.Node)) *harness.Node {
			const usual = 200 * time.Millisecond
			leader := c.Node(harness.Controller(t, c.Brokers()))
			pause.Store(0)
			time.Sleep(usual + 20*time.Millisecond)
			fault(leader)
			pause.Store(int64(usual))
			return leader
		}
		kills := 3
		if fixture.Long() {
			kills = 12
		}
		for round := range kills {
			killed, back := amidWrites((*harness.Node).Kill), time.Now().Add(5*time.Second)
			for i := 0; i < len(idle); i += 2 { // every second one reads
				if _, _, err := idle[i].Exists(fmt.Sprintf("/live/%d", i)); errors.Is(err, zk.ErrSessionExpired) {
					t.Fatalf("round %d: session %x has expired", round, ids[i])
				}
			}
			time.Sleep(time.Until(back))
			killed.Start()
			c.AwaitServing()
		}
		frozen := amidWrites((*harness.Node).Pause)
		time.Sleep(5 * time.Second)
		frozen.Resume()
		c.AwaitServing()
		stopWriting()

		testtool.Eventually(t, harness.StartLimit, func() error {
			for i, s := range idle {
				_, st, err := s.Exists(fmt.Sprintf("/live/%d", i))
				switch {
				case errors.Is(err, zk.ErrConnectionClosed), errors.Is(err, zk.ErrNoServer):
					return err
				case err != nil || s.SessionID() != ids[i]:
					t.Fatalf("session %d: %x became %x, %v", i, ids[i], s.SessionID(), err)
				case st == nil || st.EphemeralOwner != ids[i]:
					t.Fatalf("session %d lives, its ephemeral does not: %+v", i, st)
				}
			}
			return nil
		})
		var names []string
		testtool.Eventually(t, harness.StartLimit, func() error {
			if _, err := admin.Sync("/seq"); err != nil { // the node that was frozen serves what it has, and may be behind
				return err
			}
			var err error
			names, _, err = admin.Children("/seq")
			return err
		})
		counts := map[string]int{}
		for _, n := range names {
			var data []byte
			testtool.Eventually(t, harness.StartLimit, func() (err error) { data, _, err = admin.Get("/seq/" + n); return err })
			counts[string(data)]++
		}
		made := 0
		for _, w := range writers {
			made += len(w.made)
			for tag := range w.made {
				if counts[tag] != 1 {
					t.Errorf("%s was acknowledged and exists %d times", tag, counts[tag])
				}
			}
			for tag := range w.unknown {
				if counts[tag] > 1 {
					t.Errorf("%s was sent once and is there %d times", tag, counts[tag])
				}
			}
		}
		t.Logf("%d sequential creates were answered over all faults", made)
	})
}

// An isolated node disconnects its ZooKeeper clients before their sessions expire elsewhere.
// Otherwise a consumer could keep reading partitions that another has claimed.
func TestIsolatedNodeDisconnectsClientsBeforeExpiry(t *testing.T) {
	for name, isLeader := range map[string]bool{"Raft leader": true, "follower": false} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
				node := c.Node(harness.Controller(t, c.Brokers()))
				if !isLeader {
					node = c.Node(node.ID%3 + 1)
				}
				var others []string
				var elsewhere []string
				for _, n := range c.Nodes {
					if n != node {
						others, elsewhere = append(others, n.Name), append(elsewhere, n.ZooKeeper)
					}
				}
				var disconnected atomic.Pointer[time.Time] // the first time
				client, _, err := zk.Connect([]string{node.ZooKeeper}, fixture.ZKSessionTimeout, zk.WithDialer(harness.DialTimeout), zk.WithLogInfo(false),
					zk.WithLogger(fixture.QuietLogger{}), zk.WithEventCallback(func(e zk.Event) {
						if e.State == zk.StateDisconnected {
							disconnected.CompareAndSwap(nil, new(time.Now()))
						}
					}))
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				path := fmt.Sprintf("/cut-%d", node.ID)
				if _, err := client.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
					t.Fatal(err)
				}
				watcher := fixture.DialZK(t, elsewhere...)
				if _, err := watcher.Sync("/"); err != nil {
					t.Fatal(err)
				}
				_, _, gone, err := watcher.ExistsW(path)
				if err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				c.Links.Isolate(node.Name, others...)
				select {
				case e := <-gone:
					if e.Type != zk.EventNodeDeleted {
						t.Fatalf("the watcher at another node received %+v", e)
					}
				case <-time.After(harness.StartLimit):
					t.Fatal("the session of a cut-off client does not end")
				}
				ended, left := time.Since(start), disconnected.Load()
				if left == nil || left.Sub(start) >= ended {
					t.Fatalf("the session expired after %v, before its client was disconnected", ended)
				}
				t.Logf("the client was disconnected after %v, its session of %v expired after %v", left.Sub(start), fixture.ZKSessionTimeout, ended)
				c.Links.Heal()
				c.AwaitServing()
			})
		})
	}
}

// A node acknowledges a ping and fails before reporting it to the leader. The session must still
// last a full timeout from that ping.
func TestNodeLossDoesNotExpireSessionEarly(t *testing.T) {
	const timeout = 9 * time.Second // an isolated node keeps connections for a third of this, longer than fencing takes
	cut := func(c *harness.Cluster, n *harness.Node) {
		c.Links.Isolate(n.Name, c.Node(n.ID%3+1).Name, c.Node((n.ID+1)%3+1).Name)
	}
	for name, lose := range map[string]func(*harness.Cluster, *harness.Node){
		"killed":  func(_ *harness.Cluster, n *harness.Node) { n.Kill() },
		"frozen":  func(_ *harness.Cluster, n *harness.Node) { n.Pause() },
		"cut off": cut, "Raft leader cut off": cut,
	} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3, Proxied: strings.HasSuffix(name, "cut off")})
				other := c.Node(harness.Controller(t, c.Brokers()))
				node := c.Node(other.ID%3 + 1)
				if strings.HasPrefix(name, "Raft leader") {
					node, other = other, node
				}
				client := fixture.DialRaw(t, node.ZooKeeper)
				var answered time.Time // send time of the last acknowledged connect or ping
				ask := func(limit time.Duration, frame []byte) error {
					_ = client.SetDeadline(time.Now().Add(limit))
					_, err := client.Write(rawzk.Frame(frame))
					if err == nil {
						_, err = rawzk.ReadFrame(client)
					}
					if err != nil {
						client.Close() // a late response would be matched to the next request
					}
					return err
				}
				renew := func(limit time.Duration, frame []byte) error { // other requests can succeed while an expiry is in flight
					sent := time.Now()
					err := ask(limit, frame)
					if err == nil {
						answered = sent
					}
					return err
				}
				const path = "/held"
				watcher := fixture.DialZK(t, other.ZooKeeper)
				there := func() (bool, error) {
					if _, err := watcher.Sync("/"); err != nil {
						return false, err
					}
					is, _, err := watcher.Exists(path)
					return is, err
				}
				connect := jute.ConnectRequest{TimeoutMs: int32(timeout.Milliseconds()), Password: make([]byte, 16)}
				create := jute.CreateRequest{Path: path, ACL: jute.OpenACL, Flags: jute.FlagEphemeral}
				if err := errors.Join(renew(timeout, connect.Append(nil)), ask(timeout, create.Append(jute.RequestHeader{Xid: 1, Op: jute.OpCreate}.Append(nil)))); err != nil {
					t.Fatal(err)
				}
				if is, err := there(); !is {
					t.Fatalf("%s was not made: %v", path, err)
				}
				ping := jute.RequestHeader{Xid: jute.XidPing, Op: jute.OpPing}.Append(nil)
				time.Sleep(timeout / 3) // as clients do between pings
				if err := renew(timeout, ping); err != nil {
					t.Fatal(err)
				}
				lose(c, node)
				for renew(time.Second, ping) == nil {
					time.Sleep(100 * time.Millisecond)
				}
				testtool.Eventually(t, harness.StartLimit, func() error {
					if is, err := there(); is || err != nil {
						return fmt.Errorf("the session lives on: %v", err)
					}
					return nil
				})
				late := time.Since(answered) - timeout
				if t.Logf("it expired %v late", late); late < 0 {
					t.Error("the session expired before its timeout")
				}
			})
		})
	}
}

// As in ZooKeeper, any write that fits in a frame is accepted.
func TestLargestZnode(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		for _, n := range c.Nodes {
			client, path := fixture.DialZK(t, n.ZooKeeper), "/"+n.Name
			const header = 8
			data := make([]byte, jute.MaxFrame-header-len((&jute.CreateRequest{Path: path, ACL: jute.OpenACL}).Append(nil)))
			if _, err := client.Create(path, data, 0, zk.WorldACL(zk.PermAll)); err != nil {
				t.Fatal(err)
			}
			data = make([]byte, jute.MaxFrame-header-len((&jute.SetDataRequest{Path: path}).Append(nil)))
			if st, err := client.Set(path, data, -1); err != nil || int(st.DataLength) != len(data) {
				t.Fatal(st, err)
			}
		}
	})
}
