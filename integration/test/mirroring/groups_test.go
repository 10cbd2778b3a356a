package mirroring

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// A group's type is not mirrored. Each type must be able to take over mirrored offsets, and to receive them again once it has run.
func TestEveryGroupTypeResumes(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		noDelay := map[string]string{"group.initial.rebalance.delay.ms": "0"}
		east, west := start(t, harness.Options{Nodes: 3, Properties: noDelay}), start(t, harness.Options{Properties: noDelay})
		east.run("topic create orders --partitions 1")
		east.produce("orders", "a", 10)
		advanceAll := func(s *site, from int64) {
			s.advance("classic", from)
			s.advance("consumer", from, kgo.ServerSideBalancer())
			s.advanceStreams("streams", from)
		}
		advanceAll(east, 0)

		const warning = "has one address"
		if !strings.Contains(west.run("mirror create m --dry-run --from "+east.Nodes[0].Kafka), warning) {
			t.Error("no warning about a single bootstrap address")
		}
		if strings.Contains(west.run("mirror create m --from "+east.addr), warning) {
			t.Error("a warning despite several bootstrap addresses")
		}
		west.awaitEnd("m", "orders", 0, 10)
		west.run("mirror promote m --quiet-period 10ms")
		advanceAll(west, 1)

		east.run("mirror create back --failback --from " + west.addr)
		east.awaitEnd("back", "orders", 0, 10)
		east.run("mirror promote back --quiet-period 10ms")
		advanceAll(east, 2)
	})
}

// advance joins a group, expects it to resume at the given offset, commits one record and leaves.
func (s *site) advance(group string, from int64, opts ...kgo.Opt) {
	s.t.Helper()
	cl := s.newClient(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
	defer cl.Close()
	fetches := cl.PollRecords(s.ctx(), 1)
	must(s.t, fetches.Err())
	if got := fetches.Records()[0].Offset; got != from {
		s.t.Fatalf("group %s resumed at %d, want %d", group, got, from)
	}
	must(s.t, cl.CommitRecords(s.ctx(), fetches.Records()...))
	s.checkGroupType(group)
}

// advanceStreams is advance for a Streams group, for which there is no Go client.
func (s *site) advanceStreams(group string, from int64) {
	s.t.Helper()
	member, coordinator := rand.Text(), int(s.admin.FindGroupCoordinators(s.ctx(), group)[group].NodeID)
	heartbeat := func(req *kmsg.StreamsGroupHeartbeatRequest) {
		req.Group, req.MemberID = group, member
		resp, err := req.RequestWith(s.ctx(), s.client.Broker(coordinator))
		must(s.t, err)
		must(s.t, kerr.ErrorForCode(resp.ErrorCode))
	}
	heartbeat(&kmsg.StreamsGroupHeartbeatRequest{RebalanceTimeoutMillis: 60_000, ProcessID: &member,
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{},
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"orders"}}}}})
	if from > 0 {
		s.awaitOffset(group, "orders", from)
	}
	heartbeat(&kmsg.StreamsGroupHeartbeatRequest{MemberEpoch: -1})
	s.commit(group, "orders", from+1)
	s.checkGroupType(group)
}

// checkGroupType checks that a group has the type that it is named after.
func (s *site) checkGroupType(group string) {
	s.t.Helper()
	listed, err := s.admin.ListGroupsByType(s.ctx(), []string{group})
	if _, ok := listed[group]; !ok {
		s.t.Fatalf("groups of type %s: %v, %v", group, listed.Groups(), err)
	}
}
