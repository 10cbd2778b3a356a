package operations

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// These tests upgrade clusters that are below state.MinServedLevel. Nodes with an imitated level stand in for the
// earlier release.

const (
	lowLevel    = state.MinServedLevel - 1
	levelRemedy = "run `barnabas cluster level`"
)

// prepareAtLowLevel returns a stopped cluster of a release that supports the levels up to highest.
func prepareAtLowLevel(t *testing.T, o harness.Options, highest uint32) *harness.Cluster {
	c := harness.Prepare(t, o)
	for _, n := range c.Nodes {
		n.Machine().InitialLevel, n.Machine().ImitatedLevel = lowLevel, highest
	}
	return c
}

func startNodes(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Start()
	}
}

// startUpgraded starts stopped nodes with this build, and waits until each names the remedy in its log.
func startUpgraded(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Machine().ImitatedLevel = 0
		n.Start()
	}
	for _, n := range nodes {
		fixture.AwaitLog(t, n, "this node is not ready", levelRemedy)
	}
}

func wantClientPortsClosed(t *testing.T, n *harness.Node) {
	t.Helper()
	for _, addr := range []string{n.Kafka, n.ZooKeeper} {
		if conn, err := harness.Dial(t.Context(), "tcp", addr); err == nil {
			conn.Close()
			t.Errorf("node %d accepts clients at %s", n.ID, addr)
		}
	}
}

// wantOutput runs a command, which must print a text and must succeed or fail as given.
func wantOutput(t *testing.T, succeeds bool, want string, args ...string) {
	t.Helper()
	out, err := fixture.RunCLI(t, "", args...)
	if (err == nil) != succeeds || !strings.Contains(out, want) {
		t.Fatalf("barnabas %q: %v, want success %v and %q in:\n%s", args, err, succeeds, want, out)
	}
}

func commitOffsetAt(t *testing.T, brokers []string, at int64) {
	t.Helper()
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "t", At: at, LeaderEpoch: -1})
	admin := kadm.NewClient(harness.Client(t, brokers))
	fixture.Retry(t, func(ctx context.Context) error { return admin.CommitAllOffsets(ctx, "g", offsets) })
}

// The owner begins a rolling upgrade without having raised the level.
func TestUpgradedNodeWaitsWhileTheOthersServe(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 3}, state.MinServedLevel)
		startNodes(c.Nodes...)
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", 6, 3, nil)
		var h check.History
		p := harness.Produce(t, c.Brokers(), "t", &h, harness.ProducerOptions{Interval: 100 * time.Millisecond})
		upgraded, others := c.Node(1), c.Brokers()[1:]
		upgraded.Stop()
		startUpgraded(t, upgraded)

		wantClientPortsClosed(t, upgraded)
		fixture.AwaitStatus(t, upgraded, "/livez", 200)
		fixture.AwaitStatus(t, upgraded, "/readyz", 503)
		wantOutput(t, false, levelRemedy, "cluster", "health", "--insync", "-a", upgraded.Admin)
		wantOutput(t, false, levelRemedy, "cluster", "doctor", "-a", upgraded.Admin)
		topics, err := kadm.NewClient(harness.Client(t, others)).ListTopics(t.Context(), "t")
		if err != nil || len(topics["t"].Partitions) != 6 {
			t.Fatalf("%+v, %v", topics, err)
		}
		for _, partition := range topics["t"].Partitions {
			if partition.Leader < 2 || slices.Contains(partition.ISR, 1) {
				t.Errorf("partition %d has leader %d and ISR %v", partition.Partition, partition.Leader, partition.ISR)
			}
		}

		for try := int64(0); upgraded.Logged("transferring Raft leadership to a voter that serves") == 0; try++ {
			if try == 30 {
				t.Fatal("the upgraded node has never passed on the Raft leadership")
			}
			controller := c.Node(harness.Controller(t, others))
			controller.Stop()
			controller.Start()
			fixture.AwaitStatus(t, controller, "/readyz?insync", 200)
			commitOffsetAt(t, others, try)
			p.AwaitAcks(t, 5)
		}

		upgraded.Stop()
		upgraded.Machine().ImitatedLevel = state.MinServedLevel // the downgrade
		upgraded.Start()
		fixture.AwaitStatus(t, upgraded, "/readyz?insync", 200)
		upgraded.Stop()
		startUpgraded(t, upgraded)

		wantOutput(t, false, "broker 2 supports feature levels up to", "cluster", "level", "--to", fmt.Sprint(state.MaxLevel), "-a", upgraded.Admin)
		wantOutput(t, true, fmt.Sprint("is at feature level ", state.MinServedLevel), "cluster", "level", "-a", upgraded.Admin)
		fixture.AwaitStatus(t, upgraded, "/readyz?insync", 200)
		p.AwaitAcks(t, 5)
		p.Stop(t)
		final := harness.ReadAll(t, c.Brokers(), "t", "reader")
		h.Fail(t, final, check.NoLoss(h.Acks(), final))
	})
}

// The other node has no controller or coordinator until the remedy is applied.
func TestLevelIsRaisedAtTheOnlyVoter(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 2, Joined: true}, state.MinServedLevel)
		upgraded, other := c.Node(1), c.Node(2)
		upgraded.Start()
		upgraded.Init()
		other.Start()
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", 1, 2, nil)
		upgraded.Stop()
		startUpgraded(t, upgraded)
		wantOutput(t, true, fmt.Sprint("is at feature level ", state.MinServedLevel), "cluster", "level", "-a", upgraded.Admin)
		fixture.AwaitStatus(t, upgraded, "/readyz?insync", 200)
		fixture.AwaitStatus(t, other, "/readyz", 200)
		commitOffsetAt(t, []string{other.Kafka}, 1)
	})
}

// A controller fences nobody while half of the voters vote but send no heartbeats.
func TestWaitingVotersGiveUpTheirPartitionsAfterAPowerCut(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 3}, state.MinServedLevel)
		startNodes(c.Nodes...)
		c.AwaitServing()
		one := "1"
		harness.CreateTopic(t, c.Brokers(), "t", fixture.Partitions, 3, map[string]*string{"min.insync.replicas": &one})
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.Node(3).Start()
		startUpgraded(t, c.Node(1), c.Node(2))
		fixture.AwaitStatus(t, c.Node(3), "/readyz", 200)
		fixture.Fill(t, c.Brokers()[2:], "t", 0, 1)
	})
}

// A running node that does not support the level must neither be fenced nor be left behind.
func TestLevelIsRefusedBesideNodesThatLackIt(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 3}, lowLevel)
		startNodes(c.Nodes...)
		c.AwaitServing()
		upgraded := c.Node(1)
		upgraded.Stop()
		startUpgraded(t, upgraded)
		wantOutput(t, false, "upgrade it first", "cluster", "level", "-a", upgraded.Admin)
		wantOutput(t, false, "choose that or a higher one", "cluster", "level", "--to", fmt.Sprint(lowLevel), "-a", upgraded.Admin)
		harness.CreateTopic(t, c.Brokers()[1:], "t", 1, 2, nil)
	})
}

func TestClusterAtALowLevelOpensWhole(t *testing.T) {
	for name, test := range map[string]struct {
		nodes, down    int // down is the number of nodes that start only after the level is raised
		killed         bool
		controllerOnly bool // the last node
	}{
		"one node":          {nodes: 1},
		"stopped":           {nodes: 3},
		"killed":            {nodes: 3, killed: true},
		"one stays down":    {nodes: 3, down: 1, killed: true},
		"with a controller": {nodes: 3, killed: true, controllerOnly: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				c := prepareAtLowLevel(t, harness.Options{Nodes: test.nodes}, lowLevel)
				brokers := c.Brokers()
				if test.controllerOnly {
					c.Node(test.nodes).Configure(map[string]string{"process.roles": "controller"})
					brokers = brokers[:test.nodes-1]
				}
				awaitReady := func(nodes []*harness.Node) {
					t.Helper()
					for _, n := range nodes {
						fixture.AwaitStatus(t, n, "/readyz", 200)
					}
				}
				var logOperations atomic.Int32
				for _, n := range c.Nodes {
					n.Machine().Observe = func(op vfs.Op) func() {
						if strings.Contains(op.Name, filepath.Join("partitions", "t-")) {
							logOperations.Add(1)
						}
						return nil
					}
				}
				startNodes(c.Nodes...)
				awaitReady(c.Nodes)
				harness.CreateTopic(t, brokers, "t", fixture.Partitions, int16(len(brokers)), nil)
				fixture.Fill(t, brokers, "t", 0, 10)
				commitOffsetAt(t, brokers, 7)
				session := fixture.DialZK(t, c.Node(1).ZooKeeper)
				if _, err := session.Create("/lock", nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
					t.Fatal(err)
				}
				for _, n := range c.Nodes {
					if test.killed {
						n.Kill()
					} else {
						n.Stop()
					}
				}
				synctest.Wait() // for disk operations that a killed node had begun
				logOperations.Store(0)
				running, down := c.Nodes[:test.nodes-test.down], c.Nodes[test.nodes-test.down:]
				startUpgraded(t, running...)

				time.Sleep(2 * fixture.ZKSessionTimeout)
				if n := logOperations.Load(); n != 0 {
					t.Errorf("the waiting nodes have used their logs %d times", n)
				}
				for _, n := range running {
					wantClientPortsClosed(t, n)
				}

				admin := running[len(running)-1].Admin
				wantOutput(t, true, fmt.Sprintf("from %d to %d", lowLevel, state.MaxLevel), "cluster", "level", "--dry-run", "-a", admin)
				wantOutput(t, true, fmt.Sprint("is at feature level ", state.MaxLevel), "cluster", "level", "-a", admin)
				if test.down == 0 && test.killed {
					for _, n := range running {
						fixture.AwaitStatus(t, n, "/readyz?insync", 200)
						if n.Logged("ISR changed") > 0 {
							t.Errorf("an ISR has lost a replica, and node %d has added it again", n.ID)
						}
					}
				}
				wantWhole := func() {
					t.Helper()
					if got := harness.ReadAll(t, brokers, "t", "reader"); len(got) != 10*fixture.Partitions {
						t.Errorf("%d of %d records are left", len(got), 10*fixture.Partitions)
					}
					var offsets kadm.OffsetResponses
					fixture.Retry(t, func(ctx context.Context) (err error) {
						offsets, err = kadm.NewClient(harness.Client(t, brokers)).FetchOffsets(ctx, "g")
						return err
					})
					if o, _ := offsets.Lookup("t", 0); o.At != 7 {
						t.Errorf("the group is at %d", o.At)
					}
				}
				awaitReady(running)
				wantWhole()
				if logOperations.Load() == 0 {
					t.Error("the test does not see operations on the logs")
				}
				testtool.Eventually(t, harness.StartLimit, func() error {
					_, _, err := session.Get("/lock")
					return err
				})

				// Without a snapshot, each node replays the entries of the low level again.
				for _, n := range running {
					n.Stop()
				}
				for _, n := range down {
					n.Machine().ImitatedLevel = 0
				}
				startNodes(c.Nodes...)
				awaitReady(c.Nodes)
				wantWhole()
			})
		})
	}
}

func TestNewNodeJoinsAClusterAtALowLevel(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 2, Joined: true}, state.MinServedLevel)
		c.Node(1).Start()
		c.Node(1).Init()
		startUpgraded(t, c.Node(2))
		wantOutput(t, true, fmt.Sprint("is at feature level ", state.MinServedLevel), "cluster", "level", "-a", c.Node(1).Admin)
		c.AwaitServing()
	})
}

func TestNoClusterIsFoundedAtALowLevel(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{}, 0)
		c.Node(1).Start()
		c.AwaitServing()
		wantOutput(t, true, fmt.Sprint("from ", state.MinServedLevel), "cluster", "level", "--dry-run", "-a", c.Node(1).Admin)
	})
}

func TestNoReadOnlyZooKeeperServiceAtALowLevel(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 3, Properties: map[string]string{"readonlymode.enabled": "true"}}, lowLevel)
		startNodes(c.Nodes...)
		c.AwaitServing()
		for _, n := range c.Nodes {
			n.Kill()
		}
		alone := c.Node(1)
		alone.Machine().ImitatedLevel = 0
		alone.Start()
		fixture.AwaitLog(t, alone, "cannot serve read-only ZooKeeper clients", levelRemedy)
		wantClientPortsClosed(t, alone)
	})
}

// A waiting node authenticates and authorizes the operator by the users and ACLs in its metadata.
func TestLevelOfASecuredCluster(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Joined: true}, lowLevel)
		n := c.Node(1)
		n.Configure(map[string]string{
			"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "SCRAM-SHA-256",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin",
		})
		n.Start()
		fixture.AwaitStatus(t, n, "/livez", 200)
		if out, err := fixture.RunCLI(t, "secret\n", "cluster", "init", "-a", n.Admin, "--user", "admin"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		n.Stop()
		startUpgraded(t, n)
		credentials := filepath.Join(t.TempDir(), "admin.properties")
		err := os.WriteFile(credentials, []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"+
			`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="secret";`), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		wantOutput(t, false, "authentication required", "cluster", "level", "-a", n.Admin)
		wantOutput(t, true, fmt.Sprint("is at feature level ", state.MaxLevel), "cluster", "level", "-a", n.Admin, "--command-config", credentials)
		fixture.AwaitStatus(t, n, "/readyz", 200)
	})
}

// The other nodes are a majority of the former voters, and serve at a higher level until the recovered node
// replaces their metadata.
func TestRecoveryFromABackupAtALowLevel(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := prepareAtLowLevel(t, harness.Options{Nodes: 3}, lowLevel)
		startNodes(c.Nodes...)
		c.AwaitServing()
		harness.CreateTopic(t, c.Brokers(), "t", fixture.Partitions, 3, nil)
		fixture.Fill(t, c.Brokers(), "t", 0, 10)
		recovered, backup := c.Node(1), filepath.Join(t.TempDir(), "metadata")
		wantOutput(t, true, "wrote", "cluster", "backup", backup, "-a", recovered.Admin)
		for _, n := range c.Nodes {
			n.Stop()
		}
		startUpgraded(t, c.Nodes...)
		wantOutput(t, true, "is at feature level", "cluster", "level", "-a", recovered.Admin)
		c.AwaitServing()

		recovered.Stop()
		recoverVirtualNode(t, recovered, backup)
		for _, n := range c.Nodes[1:] { // a recovered node exits if it finds their leader at once
			n.Pause()
		}
		recovered.Start()
		time.Sleep(10 * time.Second)
		for _, n := range c.Nodes[1:] {
			n.Resume()
		}
		for _, n := range c.Nodes {
			testtool.Eventually(t, harness.StartLimit, func() error {
				if err := fixture.CheckReady(n); err == nil || !strings.Contains(err.Error(), levelRemedy) {
					return fmt.Errorf("node %d does not wait for the feature level: %v", n.ID, err)
				}
				return nil
			})
			wantClientPortsClosed(t, n)
		}
		wantOutput(t, true, fmt.Sprint("is at feature level ", state.MaxLevel), "cluster", "level", "-a", recovered.Admin)
		c.AwaitServing()
		if got := harness.ReadAll(t, c.Brokers(), "t", "reader"); len(got) != 10*fixture.Partitions {
			t.Errorf("%d of %d records are left", len(got), 10*fixture.Partitions)
		}
	})
}

// recoverVirtualNode does to the Raft directory what `cluster recover --from` does, which needs real files.
func recoverVirtualNode(t *testing.T, n *harness.Node, backup string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := fixture.RaftDir(n)
	copied := n.RealCopy(dir)
	remains, err := raftmeta.OpenRemains(copied, slog.New(slog.DiscardHandler))
	must(err)
	must(remains.TakeBackup(backup))
	self := raftmeta.Server{ID: id.DirectoryID(n.Property("barnabas.directory.id")), Addr: n.Property("cluster.advertised.listener")}
	must(remains.Recover(self))
	must(remains.Close())
	must(vfs.RemoveAll(n.FS(), dir))
	must(fs.WalkDir(os.DirFS(copied), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return vfs.EnsureDir(n.FS(), filepath.Join(dir, name))
		}
		content, err := os.ReadFile(filepath.Join(copied, name))
		if err != nil {
			return err
		}
		return vfs.WriteFileAtomic(n.FS(), filepath.Join(dir, name), content)
	}))
}
