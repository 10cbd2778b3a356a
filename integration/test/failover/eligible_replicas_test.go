package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// With min.insync.replicas=2, three replicas are killed in turn. The second is an eligible leader
// replica (KIP-966): when it restarts, it leads with every acknowledged record.
func TestEligibleReplicaLeads(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 5, Joined: true, Properties: map[string]string{"leader.imbalance.check.interval.seconds": "1"}})
		vote, follow := c.Voters()
		others := []string{vote[0].Kafka, vote[1].Kafka} // a quorum of the voters, with no replica
		last, second, first := vote[2], follow[0], follow[1]
		client := harness.Client(t, others)
		create := kmsg.NewPtrCreateTopicsRequest()
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "t", -1, -1
		topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(last.ID), int32(second.ID), int32(first.ID)}}}
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("2")}}
		create.Topics, create.TimeoutMillis = append(create.Topics, topic), 60_000
		if resp, err := create.RequestWith(t.Context(), client); err != nil || resp.Topics[0].ErrorCode != 0 {
			t.Fatalf("%v %+v", err, resp)
		}
		for _, b := range c.Brokers() {
			harness.AwaitLeaders(t, b, "t", 1)
		}
		var want []string
		produce := func(value string) {
			t.Helper()
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			want = append(want, value)
		}
		ids := func(nodes ...*harness.Node) []int32 {
			all := []int32{}
			for _, n := range nodes {
				all = append(all, int32(n.ID))
			}
			return all
		}
		until := func(leader int, inSync, eligible []int32) {
			t.Helper()
			slices.Sort(inSync)
			state := fmt.Sprint(leader, inSync, eligible)
			testtool.Eventually(t, harness.StartLimit, func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				req := kmsg.NewPtrDescribeTopicPartitionsRequest()
				req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}}
				resp, err := req.RequestWith(ctx, client)
				if err != nil {
					return err
				}
				if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
					return err
				}
				p := resp.Topics[0].Partitions[0]
				slices.Sort(p.ISR) // a replica that rejoins the ISR is listed last
				if got := fmt.Sprint(p.LeaderID, p.ISR, p.EligibleLeaderReplicas); got != state {
					return fmt.Errorf("leader, in sync, eligible: %s, want %s", got, state)
				}
				return nil
			})
		}
		produce("of three")
		until(last.ID, ids(last, second, first), nil)
		first.Kill()
		until(last.ID, ids(last, second), nil)
		produce("of two")
		second.Kill()
		until(last.ID, ids(last), ids(second))
		testtool.Eventually(t, harness.StartLimit, func() error {
			out, err := fixture.RunCLI(t, "", "topic", "describe", "t", "-b", others[0])
			if err != nil || !strings.Contains(out, "ELIGIBLE") {
				return fmt.Errorf("no eligible replica is shown: %v\n%s", err, out)
			}
			return nil
		})
		last.Kill()
		until(-1, ids(last), ids(second))
		second.Start()
		consumer := harness.Client(t, others, kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		ctx, cancel := context.WithTimeout(t.Context(), harness.StartLimit)
		defer cancel()
		var got []string
		for len(got) < len(want) && ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		if !slices.Equal(got, want) {
			t.Errorf("broker %d has %q, want %q", second.ID, got, want)
		}
		last.Start()
		produce("of two again")
	})
}
