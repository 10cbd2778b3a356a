package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Metrics summed across nodes are correct, also after a controller failure.
func TestSumsOfMetrics(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"barnabas.offsets.topic": "false"}}) // the sums are those of one topic
		harness.CreateTopic(t, c.Brokers(), "orders", 6, 3, map[string]*string{"min.insync.replicas": new("3")})
		fixture.Fill(t, c.Brokers(), "orders", 0, 10)
		if out, err := fixture.RunCLI(t, "", "group", "reset-offsets", "readers", "--topic", "orders", "--to", "3", "-b", c.Bootstrap()); err != nil {
			t.Fatal(err, out)
		}
		whole := map[string]float64{"kafka_brokers": 3, "kafka_topic_partitions": 6, "kafka_topic_partition_in_sync_replica": 18, "kafka_topic_partition_current_offset": 60,
			"barnabas_partitions_under_replicated": 0, "barnabas_partitions_under_min_isr": 0, "kafka_consumergroup_lag_sum": 42,
			"kafka_consumergroup_current_offset_sum": 18, "kafka_broker_info": 3, "barnabas_active_controller": 1, "barnabas_replicas": 18, "barnabas_leaders": 6}
		fixture.AwaitSums(t, c.Nodes, whole)
		fixture.AwaitSums(t, c.Nodes, map[string]float64{"barnabas_topic_written_records_total": 60})

		dead := c.Node(harness.Controller(t, c.Brokers()))
		others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == dead })
		dead.Kill()
		fixture.AwaitSums(t, others, map[string]float64{"kafka_brokers": 2, "kafka_topic_partition_in_sync_replica": 12, "barnabas_partitions_under_replicated": 6, "barnabas_partitions_under_min_isr": 6})
		dead.Start()
		c.AwaitServing()
		fixture.AwaitSums(t, c.Nodes, whole)
		for _, metric := range []string{"barnabas_isr_shrinks_total", "barnabas_isr_expands_total"} {
			if got := fixture.SumMetric(t, others, metric); got != 6 {
				t.Errorf("%s: %v, want 6", metric, got)
			}
		}
	})
}

func TestPartitionMetricsAreServedUpToALimit(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"barnabas.metrics.max.partitions": "6"}})
		expect := func(path string, want bool) {
			t.Helper()
			if got := strings.Contains(fixture.AdminText(t, c.Nodes[0].Admin, path), `partition="`); got != want {
				t.Errorf("%s has per-partition series: %t, want %t", path, got, want)
			}
		}
		harness.CreateTopic(t, c.Brokers(), "orders", 6, 1, nil)
		expect("/metrics", true)
		expect("/metrics?partitions=false", false)
		harness.CreateTopic(t, c.Brokers(), "more", 1, 1, nil)
		expect("/metrics", false)
		expect("/metrics?partitions=true", true)
	})
}

func TestElectionMetrics(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "orders", 6, 2, map[string]*string{"min.insync.replicas": new("1")})
		fixture.Fill(t, c.Brokers(), "orders", 0, 1)
		controller := c.Node(harness.Controller(t, c.Brokers()))
		stopped := c.Node(controller.ID%3 + 1)
		running := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == stopped })
		shared := int32(-1) // a partition without a replica on the controller
		for n, p := range harness.AwaitInSync(t, c.Brokers(), "orders")["orders"].Partitions {
			if !slices.Contains(p.Replicas, int32(controller.ID)) {
				shared = n
			}
		}
		stopped.Stop()
		fixture.AwaitSums(t, running, map[string]float64{"barnabas_leaders": 6, "barnabas_unclean_leader_elections_total": 0})
		if got := fixture.SumMetric(t, running, "barnabas_leader_elections_total"); got < 2 {
			t.Errorf("%v elections after the leader of two partitions stopped", got)
		}

		third := c.Node(stopped.ID%3 + 1) // the only in-sync replica of the partitions that it shares with stopped
		third.Stop()
		stopped.Start()
		running = []*harness.Node{controller, stopped}
		req := kmsg.NewPtrElectLeadersRequest()
		req.ElectionType, req.Topics = 1, []kmsg.ElectLeadersRequestTopic{{Topic: "orders", Partitions: []int32{shared}}} // unclean
		client := harness.Client(t, []string{controller.Kafka})
		fixture.Retry(t, func(ctx context.Context) error {
			resp, err := req.RequestWith(ctx, client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		})
		fixture.AwaitSums(t, running, map[string]float64{"barnabas_unclean_leader_elections_total": 1})
	})
}

// A broker exports every metric that the dashboard, the alert rules and the guide mention.
func TestDocumentedMetricsExist(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		harness.CreateTopic(t, c.Brokers(), "orders", 6, 1, nil)
		fixture.Fill(t, c.Brokers(), "orders", 0, 10)
		old := harness.Client(t, c.Brokers(), kgo.MaxVersions(kversion.V0_10_2()), kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("orders"))
		fixture.Retry(t, func(ctx context.Context) error {
			return errors.Join(old.PollFetches(ctx).Err(), old.CommitUncommittedOffsets(ctx))
		})
		fixture.OpenTransaction(t, c, "copier", "orders")
		if _, err := fixture.RunCLI(t, "", "topic", "create", "orders", "-b", c.Bootstrap()); err == nil {
			t.Fatal("no request has failed")
		}

		commit := kmsg.NewPtrOffsetCommitRequest() // v0 commits to ZooKeeper
		commit.Group = "legacy"
		commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: 1, Offset: 4}}}}
		v0 := kversion.V0_10_2()
		v0.SetMaxKeyVersion(commit.Key(), 0)
		legacy := harness.Client(t, c.Brokers(), kgo.MaxVersions(v0))
		fixture.Retry(t, func(ctx context.Context) error { _, err := commit.RequestWith(ctx, legacy); return err })
		if got := fixture.ScrapeAll(t, c.Nodes, "kafka_consumergroupzookeeper_lag_zookeeper"); len(got) != 1 || !strings.Contains(got[0], `"legacy"`) {
			t.Errorf("lag of ZooKeeper-based groups: %q", got)
		}
		fixture.AwaitCLI(t, "changed", "config", "set", "group", "legacy", "legacy.sides=separate", "-b", c.Bootstrap())
		fixture.AwaitSums(t, c.Nodes, map[string]float64{"barnabas_group_zookeeper_offset_sum": 4})
		time.Sleep(10 * time.Second) // the leader has to sample its logs for the lag in seconds

		reference, err := os.ReadFile(filepath.Join(testtool.Root(t), "docs/reference/metrics.md"))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`# TYPE ((?:barnabas|kafka)_\w+) (\w+)`).FindAllStringSubmatch(fixture.AdminText(t, c.Nodes[0].Admin, "/metrics"), -1) {
			if !strings.Contains(string(reference), fmt.Sprintf("| `%s` | %s |", m[1], m[2])) {
				t.Errorf("the reference does not list %s as a %s", m[1], m[2])
			}
		}

		names := regexp.MustCompile(`\b(barnabas|kafka)_\w+`)
		for _, file := range []string{"docs/monitoring/board.json", "docs/monitoring/alarms.yml", "docs/guide/monitoring.md"} {
			text, err := os.ReadFile(filepath.Join(testtool.Root(t), file))
			if err != nil || !names.Match(text) || filepath.Ext(file) == ".json" && !json.Valid(text) {
				t.Fatalf("%s cannot be read: %v", file, err)
			}
			for _, name := range names.FindAllString(string(text), -1) {
				if name == "kafka_exporter" || name == "barnabas_client_metric" { // that one has a test of its own
					continue
				}
				if filepath.Ext(file) == ".md" && strings.HasPrefix(name, "kafka_server_") { // named by the guide's rules for the jmx_exporter port
					continue
				}
				if name == "barnabas_group_lag_seconds_is_lower_bound" { // checked after a restart, in package groups
					continue
				}
				if name == "barnabas_group_skipped_records_total" { // checked after a trim, in package groups
					continue
				}
				if strings.HasPrefix(name, "barnabas_mirror_") { // checked with a mirror, in package mirroring
					continue
				}
				if fixture.ObjectStorageMetric.MatchString(name) { // checked with a store, in package backup
					continue
				}
				histogram := filepath.Ext(file) == ".md" && fixture.ScrapeAll(t, c.Nodes, name+"_count") != nil
				if !histogram && fixture.ScrapeAll(t, c.Nodes, name) == nil {
					t.Errorf("%s: there is no metric %s", file, name)
				}
			}
		}
	})
}
