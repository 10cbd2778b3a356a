package groups

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// The doctor, `group explain`, the console and the metric report the partitions that a live group has stopped reading,
// although other groups at the same address read them. A group that fetches and never commits is healthy.
func TestStalledPartitionsAreReported(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 3, 1, nil)
		producer := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		produce := func(rounds int) {
			for range rounds {
				for n := range int32(3) {
					if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: n}).FirstErr(); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(10 * time.Second)
			}
		}
		member := func(group string, paused ...int32) *kgo.Client {
			client := harness.Client(t, c.Brokers(), kgo.ClientID(group+"-1"), kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
			client.PauseFetchPartitions(map[string][]int32{"t": paused})
			go func() {
				for t.Context().Err() == nil {
					client.PollFetches(t.Context())
				}
			}()
			return client
		}
		member("healthy")
		stuck := member("stuck", 1)
		old := fixture.DialZK(t, strings.Split(c.ZooKeeper(), ",")...) // it registers as pykafka does, claims one partition and reads none
		for _, dir := range []string{"", "/ids", "/owners", "/owners/t"} {
			createNode(t, old, "/consumers/old"+dir, nil, 0)
		}
		createNode(t, old, "/consumers/old/ids/host:1", []byte("t"), zk.FlagEphemeral)
		createNode(t, old, "/consumers/old/owners/t/1-0", []byte("host:1"), zk.FlagEphemeral)

		produce(2)
		wantStalledPartitions(t, c, 0)
		produce(3)
		wantStalledPartitions(t, c, 2) // those without an owner
		produce(4)
		wantStalledPartitions(t, c, 4)
		for group, finding := range map[string]string{
			"stuck": `1 partition stalled.*: t-1 \(lag 9,`,
			"old":   `(?s)3 partitions stalled.*t-0.*owner\s+host:1.*t-2.*no\s+owner.*restart\s+all\s+members`,
		} {
			for _, command := range [][]string{{"cluster", "doctor"}, {"group", "explain", group}} {
				out, err := fixture.RunCLI(t, "", append(command, "-a", c.Node(1).Admin)...)
				if !regexp.MustCompile(finding).MatchString(out) || strings.Contains(out, "Group healthy") {
					t.Errorf("%v lacks %s: %v\n%s", command, finding, err, out)
				}
			}
		}
		admin := c.Node(1).Admin
		fixture.WantContains(t, fixture.AdminText(t, admin, "/"), "Group stuck</strong> 1 partition stalled")
		fixture.WantContains(t, fixture.AdminText(t, admin, "/groups/stuck"), `"state care">Stalled`, "/change/reset-offsets")
		fixture.WantContains(t, fixture.AdminText(t, admin, "/groups?q=old"), `"state care">Stalled`)
		fixture.WantContains(t, fixture.AdminText(t, admin, "/groups/healthy"), `"state good">Stable`)
		stuck.ResumeFetchPartitions(map[string][]int32{"t": {1}})
		old.Close()
		time.Sleep(90 * time.Second) // an idle topic is no stall either
		wantStalledPartitions(t, c, 0)
	})
}

// A member that never commits drains the partitions of one broker while those of the others wait. It is
// reported only once it stops.
func TestBacklogIsNoStall(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "t", 3, 1, nil)
		producer := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for i := range int32(3 * 20) {
			err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: i % 3}).FirstErr()
			if err != nil {
				t.Fatal(err)
			}
		}
		member := harness.Client(t, c.Brokers(), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.FetchMaxPartitionBytes(1))
		for member.BufferedFetchRecords() < 3 { // one from each broker
			time.Sleep(time.Second)
		}
		member.PauseFetchPartitions(map[string][]int32{"t": {1, 2}})
		for range 10 {
			member.PollFetches(t.Context())
			time.Sleep(10 * time.Second)
			wantStalledPartitions(t, c, 0)
		}
		time.Sleep(80 * time.Second)
		wantStalledPartitions(t, c, 3)
	})
}

// An old client receives no transaction marker, so its offset stays below the end of the log.
func TestTrailingMarkerIsNoStall(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 1})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
		producer := harness.Client(t, c.Brokers(), kgo.TransactionalID("x"))
		transact := func() {
			err := errors.Join(producer.BeginTransaction(), producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(),
				producer.EndTransaction(t.Context(), kgo.TryCommit))
			if err != nil {
				t.Fatal(err)
			}
		}
		transact()
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), 2)
		member := harness.Client(t, c.Brokers(), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.MaxVersions(versions))
		member.PollFetches(t.Context())
		time.Sleep(90 * time.Second)
		wantStalledPartitions(t, c, 0)
		transact() // the member no longer polls
		time.Sleep(90 * time.Second)
		wantStalledPartitions(t, c, 1)
	})
}

func wantStalledPartitions(t *testing.T, c *harness.Cluster, want int) {
	t.Helper()
	if total := int(fixture.SumMetric(t, c.Nodes, "barnabas_group_partitions_stalled")); total != want {
		t.Fatalf("the metric counts %d stalls, want %d", total, want)
	}
}
