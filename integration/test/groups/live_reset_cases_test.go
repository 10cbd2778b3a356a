package groups

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// recordLog collects the records that the members of a group receive.
type recordLog struct {
	mu  sync.Mutex
	all []string // topic-partition@offset
}

func (r *recordLog) add(record *kgo.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, fmt.Sprintf("%s-%d@%d", record.Topic, record.Partition, record.Offset))
}

// await waits until a record was received at least n times.
func (r *recordLog) await(t *testing.T, record string, n int) {
	t.Helper()
	testtool.Eventually(t, time.Minute, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		got := len(slices.DeleteFunc(slices.Clone(r.all), func(other string) bool { return other != record }))
		if got < n {
			return fmt.Errorf("%s was received %d times, want %d", record, got, n)
		}
		return nil
	})
}

// poll runs a Kafka-protocol member of group g until the test ends.
func (r *recordLog) poll(t *testing.T, brokers []string, options ...kgo.Opt) {
	client := harness.Client(t, brokers, append(options, kgo.ConsumerGroup("g"))...)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for t.Context().Err() == nil {
			client.PollFetches(t.Context()).EachRecord(r.add)
		}
	})
}

// consumeByZooKeeper runs a port of the high-level consumer in group g until the test ends.
func (r *recordLog) consumeByZooKeeper(t *testing.T, c *harness.Cluster) {
	old, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: c.ZooKeeper(), Group: "g", Topics: map[string]int{"t": 1}, FromStart: true,
		FetchWait: time.Second, Dial: harness.DialTimeout, Security: []kgo.Opt{kgo.Dialer(harness.Dial)},
		Handle: func(_ context.Context, _ int, record *kgo.Record) error { r.add(record); return nil }})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = old.Run(t.Context()) }) // it ends with the context's error
}

func TestLiveResetOfAZooKeeperBasedConsumer(t *testing.T) {
	for _, setting := range []string{"legacy.assignment=client", "legacy.assignment=coordinator", "legacy.sides=separate"} {
		t.Run(setting, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startSidesCluster(t)
				c.run(true, "config set group g "+setting)
				var got recordLog
				got.consumeByZooKeeper(t, c.Cluster)
				got.await(t, "t-0@99", 1)
				c.run(false, "group reset-offsets g -t t --to 10 --side zookeeper", "stop them first, or add --live")
				for n := range 2 { // the watch fires again
					c.run(true, "group reset-offsets g -t t --to 10 --side zookeeper --live", `t +0 +10 +fetched +member g_`)
					got.await(t, "t-0@99", n+2)
				}
			})
		})
	}
}

func TestLiveResetOfAMixedGroup(t *testing.T) {
	for _, setting := range []string{"legacy.assignment=client", "legacy.assignment=coordinator"} {
		t.Run(setting, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				cluster := harness.Start(t, harness.Options{Nodes: 1})
				c := sidesCluster{Cluster: cluster, t: t}
				harness.CreateTopic(t, c.Brokers(), "t", fixture.Partitions, 1, nil)
				fixture.Fill(t, c.Brokers(), "t", 0, 20)
				c.run(true, "config set group g "+setting)
				var got recordLog
				got.consumeByZooKeeper(t, cluster)
				got.await(t, "t-0@19", 1)
				got.poll(t, c.Brokers(), kgo.ConsumeTopics("t"), kgo.Balancers(kgo.RangeBalancer()))
				time.Sleep(30 * time.Second)
				c.run(true, "group reset-offsets g -t t --to 10 --live --dry-run", "member g_", `\(client `)
				c.run(true, "group reset-offsets g -t t --to 10 --live")
				for p := range fixture.Partitions {
					got.await(t, fmt.Sprintf("t-%d@10", p), 2)
				}
			})
		})
	}
}

// The holder has crashed, and its successor waits for the end of its session.
func TestLiveResetEndsACrashLoop(t *testing.T) {
	for _, balancer := range []string{"range", "consumer"} {
		t.Run(balancer, func(t *testing.T) {
			fixture.RunOnTarget(t, func(t *testing.T, to fixture.Target) {
				client := consumers.GoClient("crashing", "franz", false, func(o *member.Options) { o.Balancer, o.Busy = balancer, time.Hour })
				client.Session = 45 * time.Second
				g := liveGroup{Group: consumers.NewGroup(t, to, client), t: t, to: to}
				crashed := client.Start(t, to, g.ID, g.ID, "first")
				time.Sleep(10 * time.Second)
				crashed.Kill()
				g.Members = []*consumers.Member{crashed, client.Start(t, to, g.ID, g.ID, "second")}
				time.Sleep(time.Second)
				g.reset("6", "--wait", "10s")
			})
		})
	}
}

func TestLiveResetNamesAMemberThatDoesNotFollow(t *testing.T) {
	t.Run("own position", func(t *testing.T) {
		harness.Run(t, func(t *testing.T) {
			c := startSidesCluster(t)
			seek := func(context.Context, map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
				return map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(50)}}, nil
			}
			var got recordLog
			got.poll(t, c.Brokers(), kgo.ConsumeTopics("t"), kgo.ClientID("seeker"), kgo.AdjustFetchOffsetsFn(seek))
			got.await(t, "t-0@99", 1)
			for _, to := range []string{"10", "latest"} { // it passes the latter, too
				c.run(false, "group reset-offsets g -t t --live --to "+to, `own-position`, `client seeker at .* keeps its own position`, "Restart it")
			}
		})
	})
	t.Run("stuck", func(t *testing.T) {
		harness.Run(t, func(t *testing.T) {
			c := startSidesCluster(t)
			stuck := harness.Client(t, c.Brokers(), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ClientID("stuck"), kgo.BlockRebalanceOnPoll())
			defer stuck.AllowRebalance()
			stuck.PollFetches(t.Context())
			c.run(false, "group reset-offsets g -t t --to 10 --live --wait 20s", `held by member .*client stuck at .*Restart that member`)
			if stuck.CommitRecords(t.Context(), &kgo.Record{Topic: "t", Offset: 0, LeaderEpoch: -1}) == nil {
				t.Error("the late commit was accepted")
			}
			c.run(true, "group reset-offsets g -t t --to +0 --dry-run", `t +0 +10`)
		})
	})
}

// The member starts at the end of an idle partition, and so has committed nothing there.
func TestLiveResetSkipsNoRecordOfAnotherPartition(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		harness.CreateTopic(t, c.Brokers(), "idle", fixture.Partitions, 1, nil)
		fixture.Fill(t, c.Brokers(), "idle", 0, 5)
		harness.CreateTopic(t, c.Brokers(), "empty", 1, 1, nil)
		var got recordLog
		lost := make(chan struct{}, 1)
		got.poll(t, c.Brokers(), kgo.ConsumeTopics("t", "idle", "empty"), kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()),
			kgo.OnPartitionsLost(func(context.Context, *kgo.Client, map[string][]int32) { lost <- struct{}{} }),
			kgo.Balancers(kgo.RangeBalancer()))
		time.Sleep(10 * time.Second)
		c.run(false, "group reset-offsets g -t t --to 10 --live", `idle-0 \(fetched from \[5\]\)`)
		reset := harness.StartCLI(t, "", "group", "reset-offsets", "g", "-t", "t", "-t", "idle", "--to", "5", "--live", "-b", c.Bootstrap())
		select {
		case <-lost:
		case <-time.After(time.Minute):
			t.Fatalf("the member has kept its partitions: %s", reset.Output())
		}
		time.Sleep(time.Second)
		fixture.Fill(t, c.Brokers(), "idle", 5, 6)
		err := harness.Client(t, c.Brokers()).ProduceSync(t.Context(), &kgo.Record{Topic: "empty"}).FirstErr()
		if err != nil {
			t.Fatal(err)
		}
		if reset.Wait() != nil {
			t.Fatal(reset.Output())
		}
		fixture.WantContains(t, reset.Output(), "1 other partition without a committed offset", "empty-0 at 0")
		got.await(t, "idle-0@5", 1)
		got.await(t, "empty-0@0", 1)
	})
}

// After the restart, the member's new connection shows only how far it has prefetched.
func TestLiveResetCommitsNoGuessInAnotherPartition(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		harness.CreateTopic(t, c.Brokers(), "unread", fixture.Partitions, 1, nil)
		fixture.Fill(t, c.Brokers(), "unread", 0, 5)
		var got recordLog
		got.poll(t, c.Brokers(), kgo.ConsumeTopics("t", "unread"), kgo.DisableAutoCommit())
		got.await(t, "unread-0@4", 1)
		time.Sleep(30 * time.Second)
		for _, n := range c.Nodes {
			n.Stop()
			n.Start()
		}
		c.AwaitServing()
		time.Sleep(30 * time.Second)
		c.run(false, "group reset-offsets g -t t --to 10 --live", `unread-0 \(fetched from \[5\]\)`, "--from-file")
	})
}

func TestLiveResetRefusesMembersThatMayNotRecover(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		const reset = "group reset-offsets g -t t --to 10 --live"
		c.run(false, reset, "the group does not exist")
		c.saveProgress("50")

		createNode(t, c.conn, "/consumers/g/ids", nil, 0)
		createNode(t, c.conn, "/consumers/g/ids/host:1", []byte("t"), zk.FlagEphemeral)
		c.run(false, reset, "member host:1 is ZooKeeper-based, but not a JVM high-level consumer")
		if err := c.conn.Delete("/consumers/g/ids/host:1", -1); err != nil {
			t.Fatal(err)
		}

		for want, options := range map[string][]kgo.Opt{
			`uses the protocol type "connect"`: {kgo.GroupProtocol("connect")},
			"belongs to Kafka Streams":         {kgo.Balancers(streamsBalancer{kgo.RangeBalancer()})},
		} {
			client := harness.Client(t, c.Brokers(), append(options, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"))...)
			time.Sleep(10 * time.Second)
			c.run(false, reset, want, "stop the group")
			client.LeaveGroup()
		}
		c.run(true, "group reset-offsets g -t t --to +0 --dry-run", `t +0 +50`)
		c.run(false, "group reset-offsets g -t t --to 10 --wait 1s", "--wait needs --live")
	})
}

// streamsBalancer has the name of Kafka Streams' assignor.
type streamsBalancer struct{ kgo.GroupBalancer }

func (streamsBalancer) ProtocolName() string { return "stream" }

func TestLiveResetOutlastsItsCoordinator(t *testing.T) {
	for _, fault := range lostFaults[:3] {
		t.Run(fault.name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
				harness.CreateTopic(t, c.Brokers(), "t", fixture.Partitions, 3, nil)
				fixture.Fill(t, c.Brokers(), "t", 0, 20)
				var got recordLog
				got.poll(t, c.Brokers(), kgo.ConsumeTopics("t"))
				got.await(t, "t-0@19", 1)
				coordinator := c.Node(harness.Controller(t, c.Brokers()))
				reset := harness.StartCLI(t, "", "group", "reset-offsets", "g", "-t", "t", "--to", "10", "--live", "-b", c.Bootstrap())
				time.Sleep(time.Second) // the member cannot have rejoined, because an empty group waits for 3 s
				fault.begin(c, coordinator)
				if fault.name == "frozen" { // franz-go keeps waiting for that broker, so its successor takes over
					time.Sleep(15 * time.Second)
					got.poll(t, slices.DeleteFunc(c.Brokers(), func(addr string) bool { return c.NodeAt(addr) == coordinator }), kgo.ConsumeTopics("t"))
				}
				if reset.Wait() != nil {
					t.Error(reset.Output())
				}
				got.await(t, "t-0@10", 2)
				fault.end(c, coordinator)
			})
		})
	}
}

func TestLiveResetInTheConsoleAndTheHistory(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startSidesCluster(t)
		var got recordLog
		got.poll(t, c.Brokers(), kgo.ConsumeTopics("t"))
		got.await(t, "t-0@99", 1)
		transport := &http.Transport{DialContext: harness.Dial}
		defer transport.CloseIdleConnections()
		post := func(fields string) string {
			form, _ := url.ParseQuery("group=g&topic=t&to=10&" + fields) // it is well-formed
			resp, err := (&http.Client{Transport: transport}).PostForm("http://"+c.Node(1).Admin+"/change/reset-offsets", form)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			var page strings.Builder
			if _, err := io.Copy(&page, resp.Body); err != nil {
				t.Fatal(err)
			}
			return page.String()
		}
		fixture.WantContains(t, post("step=plan"), "stop them first, or reset while the group runs")
		fixture.WantContains(t, post("step=plan&side=zookeeper"), "cannot be chosen here")
		fixture.WantContains(t, post("step=plan&live=on&side=other"), "is not a side")
		fixture.WantContains(t, post("step=plan&live=on"), "will lose all their partitions", "--to 10 --live")
		fixture.WantContains(t, post("step=do&live=on"), "were reset, and it has fetched at them")
		got.await(t, "t-0@99", 2)

		c.run(true, "group reset-offsets g -t t --to 20 --live")
		for _, port := range []string{"admin", "kafka"} {
			fixture.AwaitCLI(t, `"`+port+`"`, "cluster", "changes", "--resource", "group:g", "-o", "json", "-a", c.Node(1).Admin)
		}
		history := fixture.AwaitCLI(t, "reset running group", "cluster", "changes", "--resource", "group:g", "-o", "json", "-a", c.Node(1).Admin)
		if n := strings.Count(history, "reset running group"); n != 2 {
			t.Errorf("the history has %d resets, want 2:\n%s", n, history)
		}
	})
}

func TestLiveResetNeedsThePermissionsOfACommit(t *testing.T) {
	for resource, code := range map[string]string{"topic t": "TOPIC_AUTHORIZATION_FAILED", "group g": "GROUP_AUTHORIZATION_FAILED"} {
		t.Run(code, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := sidesCluster{t: t, Cluster: harness.Start(t, harness.Options{Properties: map[string]string{
					"authorizer.class.name": "kafka.security.auth.SimpleAclAuthorizer", "allow.everyone.if.no.acl.found": "true"}})}
				harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
				var got recordLog
				got.poll(t, c.Brokers(), kgo.ConsumeTopics("t"))
				time.Sleep(10 * time.Second)
				c.run(true, "group reset-offsets g -t t --to 0 --live")
				c.run(true, "acl allow User:ANONYMOUS describe "+resource)
				c.run(false, "group reset-offsets g -t t --to 0 --live", code)
			})
		})
	}
}
