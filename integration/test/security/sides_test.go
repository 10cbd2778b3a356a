package security

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var asAdmin = kgo.SASL(plain.Auth{User: "admin", Pass: "pw"}.AsMechanism())

const zooKeeperUsers = `org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="pw";`

// secure makes a broker's listener require SASL, which its ZooKeeper port accepts too.
func secure(n *harness.Node) {
	n.Configure(map[string]string{"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="pw";`,
		"zookeeper.sasl.jaas.config":                     zooKeeperUsers})
}

// adminLogin returns a file for --command-config, which both ports accept.
func adminLogin(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "admin.properties")
	const login = `security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="pw";
`
	if err := os.WriteFile(file, []byte(login), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// testNetwork lets a client of package connect reach the cluster.
type testNetwork struct{ machine.Network }

func (testNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return harness.Dial(ctx, "tcp", addr)
}

// mixedGroup has a ZooKeeper-based and a Kafka-protocol member on the four partitions of topic t.
type mixedGroup struct{ claimed, assigned atomic.Int32 }

func startMixedGroup(t *testing.T, c *harness.Cluster, group string) (g *mixedGroup, stop func()) {
	g = &mixedGroup{}
	account, err := connect.ReadAccount(adminLogin(t))
	if err != nil {
		t.Fatal(err)
	}
	dial := account.DialZooKeeper(connect.WithNetwork(t.Context(), testNetwork{}), func(error) {})
	old, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: c.ZooKeeper(), Group: group, Topics: map[string]int{"t": 1},
		FetchWait: time.Second, Dial: dial, Protocol: "SASL_PLAINTEXT", Security: []kgo.Opt{kgo.Dialer(harness.Dial), asAdmin},
		Handle:   func(context.Context, int, *kgo.Record) error { return nil },
		Assigned: func(claims []zkconsumer.Claim) { g.claimed.Store(int32(len(claims))) }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = old.Run(ctx) }) // await notices a failure
	count := func(sign int32) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			g.assigned.Add(sign * int32(len(partitions["t"])))
		}
	}
	harness.Client(t, c.Brokers(), asAdmin, kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"),
		kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)), kgo.OnPartitionsLost(count(-1)))
	return g, func() { cancel(); running.Wait() }
}

func (g *mixedGroup) await(t *testing.T, each int32) {
	t.Helper()
	testtool.Eventually(t, time.Minute, func() error {
		if g.claimed.Load() != each || g.assigned.Load() != each {
			return fmt.Errorf("the members have %d and %d partitions, want %d each", g.claimed.Load(), g.assigned.Load(), each)
		}
		return nil
	})
}

func TestRaisingTheLevelSeparatesTheSidesOfASecuredCluster(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3})
		for _, n := range c.Nodes {
			secure(n)
			n.Machine().InitialLevel = state.SecuredSidesLevel - 1
			n.Start()
		}
		admin, login := kadm.NewClient(harness.Client(t, c.Brokers(), asAdmin)), adminLogin(t)
		testtool.Eventually(t, harness.StartLimit, func() error { _, err := admin.CreateTopic(t.Context(), 4, 3, nil, "t"); return err })
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 0, -1)
		if err := admin.CommitAllOffsets(t.Context(), "quiet", offsets); err != nil {
			t.Fatal(err)
		}
		mixed, stop := startMixedGroup(t, c, "mixed")
		defer stop()
		mixed.await(t, 2)
		monitor := fixture.DialZK(t, c.Node(3).ZooKeeper)
		awaitListed := func(want string) {
			t.Helper()
			testtool.Eventually(t, time.Minute, func() error {
				groups, _, err := monitor.Children("/consumers")
				if got := strings.Join(groups, " "); got != want {
					return errors.Join(fmt.Errorf("/consumers has %q, want %q", got, want), err)
				}
				return nil
			})
		}

		level := []string{"cluster", "level", "-a", c.Node(2).Admin, "--command-config", login}
		preview := fixture.AwaitCLI(t, "would make separate sides the default", append(level, "--dry-run")...)
		fixture.WantContains(t, preview, "would separate the sides of group quiet\n", "would keep the shared sides of group mixed,")
		awaitListed("mixed quiet")

		fixture.AwaitCLI(t, "the cluster is at feature level", level...)
		awaitListed("mixed")
		later, stopLater := startMixedGroup(t, c, "later")
		defer stopLater()
		later.await(t, 4)
		mixed.await(t, 2)
		if kept, err := admin.FetchOffsets(t.Context(), "quiet"); err != nil || len(kept["t"]) != 1 {
			t.Errorf("the separated group has the offsets %v: %v", kept, err)
		}
		shown := fixture.AwaitCLI(t, "legacy.sides", "config", "get", "group", "quiet", "--all", "-b", c.Bootstrap(), "--command-config", login)
		fixture.WantContains(t, strings.Join(strings.Fields(shown), " "), "legacy.sides separate")
		for _, command := range [][]string{{"explain", "-a", c.Node(1).Admin}, {"describe", "-b", c.Bootstrap()}} {
			out := fixture.AwaitCLI(t, "", "group", command[0], "quiet", command[1], command[2], "--command-config", login)
			if strings.Contains(out, "side") {
				t.Errorf("group %s mentions the sides of a group without znodes:\n%s", command[0], out)
			}
		}
	})
}

// The node that takes the commands stands for a migrated ZooKeeper host, which has no Kafka listener.
func TestControllerOnlyNodeOfASecuredCluster(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 2, Joined: true})
		broker, controller := c.Node(1), c.Node(2)
		authorizer := map[string]string{"authorizer.class.name": "kafka.security.auth.SimpleAclAuthorizer", "super.users": "User:ANONYMOUS;User:admin"}
		broker.Machine().InitialLevel = state.SecuredSidesLevel - 1
		broker.Start()
		broker.Init()
		controller.Configure(map[string]string{"process.roles": "controller"})
		controller.Start()
		fixture.AwaitCLI(t, "", "cluster", "doctor", "-a", controller.Admin)
		level := []string{"cluster", "level", "-a", controller.Admin}
		if preview := fixture.AwaitCLI(t, "would raise", append(level, "--dry-run")...); strings.Contains(preview, "sides") {
			t.Errorf("an open cluster would change:\n%s", preview)
		}

		broker.Stop()
		secure(broker)
		broker.Configure(authorizer)
		broker.Start()
		fixture.AwaitCLI(t, "would make separate sides the default", append(level, "--dry-run")...)
		fixture.AwaitCLI(t, "the cluster is at feature level", level...)
		login := adminLogin(t)
		shown := fixture.AwaitCLI(t, "legacy.sides", "config", "get", "group", "g", "--all", "-b", broker.Kafka, "--command-config", login)
		fixture.WantContains(t, strings.Join(strings.Fields(shown), " "), "legacy.sides separate")

		doctor := []string{"cluster", "doctor", "-a", controller.Admin}
		out, err := fixture.RunCLI(t, "", doctor...)
		if err == nil || !strings.Contains(out, "Node 2: It has no authorizer") {
			t.Errorf("the doctor ends with %v:\n%s", err, out)
		}
		controller.Stop()
		controller.Configure(authorizer)
		controller.Start()
		fixture.AwaitCLI(t, "", doctor...)
	})
}

func TestImportDoesNotOpenProtectedSettings(t *testing.T) {
	const quota, hidden = "/config/clients/app", "/config/clients/hidden"
	for name, c := range map[string]struct {
		protection, flag string
		skipped          []string
	}{
		"an open port":      {skipped: []string{quota, hidden}},
		"by choice":         {flag: "--ignore-acls"},
		"protected writes":  {protection: "zookeeper.set.acl", skipped: []string{hidden}},
		"no anonymous user": {protection: "zookeeper.sasl.required"},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				source := harness.Start(t, harness.Options{})
				from := fixture.DialZK(t, source.ZooKeeper())
				owner := zk.DigestACL(zk.PermAll, "owner", "secret")
				readable := append(zk.WorldACL(zk.PermRead), owner...)
				if err := from.AddAuth("digest", []byte("owner:secret")); err != nil {
					t.Fatal(err)
				}
				setting := []byte(`{"version":1,"config":{"producer_byte_rate":"1000"}}`)
				for _, z := range []struct {
					path string
					data []byte
					acl  []zk.ACL
				}{
					{"", nil, readable}, {"/config", nil, readable}, {"/config/clients", nil, readable},
					{quota, setting, readable}, {hidden, setting, owner}, {"/config/clients/open", setting, zk.WorldACL(zk.PermAll)},
				} {
					if _, err := from.Create("/old"+z.path, z.data, 0, z.acl); err != nil {
						t.Fatal(err)
					}
				}
				target := harness.Prepare(t, harness.Options{Properties: map[string]string{"zookeeper.sasl.jaas.config": zooKeeperUsers}})
				if c.protection != "" {
					target.Node(1).Configure(map[string]string{c.protection: "true"})
				}
				target.Node(1).Start()
				access := []string{"-z", target.ZooKeeper(), "--command-config", adminLogin(t)}
				fixture.AwaitCLI(t, "", append([]string{"zk", "ls", "/"}, access...)...)
				auth := filepath.Join(t.TempDir(), "auth")
				if err := os.WriteFile(auth, []byte("digest owner:secret\n"), 0o600); err != nil {
					t.Fatal(err)
				}

				command := strings.Fields("zk import --kafka-settings --from " + source.ZooKeeper() + "/old " + c.flag)
				out, err := fixture.RunCLI(t, "", append(append(command, "--auth", auth), access...)...)
				if (err != nil) != (len(c.skipped) > 0) {
					t.Errorf("the import ends with %v:\n%s", err, out)
				}
				fixture.WantContains(t, out, c.skipped...)
				imported := fixture.AwaitCLI(t, "open", append([]string{"zk", "ls", "/config/clients"}, access...)...)
				if got := len(strings.Fields(imported)); got != 3-len(c.skipped) {
					t.Errorf("imported: %s", imported)
				}
			})
		})
	}
}
