//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// consumerScenario drives a KIP-848 group and records the responses. It records partition counts
// rather than assignments, which in Kafka depend on hash order.
type consumerScenario struct {
	*scenario
	topic [16]byte
	epoch map[string]int32
	owns  map[string][]int32
}

func newConsumerScenario(t *testing.T, addr string) *consumerScenario {
	top := map[int16]int16{8: 9, 9: 9, 11: 9, 12: 4, 13: 5, 14: 5, 15: 5, 16: 5, 42: 2, 68: 1, 69: 1}
	return &consumerScenario{scenario: &scenario{t: t, addr: addr, versions: top, conns: map[string]*client{}, ids: map[string]string{}}, epoch: map[string]int32{},
		owns: map[string][]int32{}}
}

// createTopic creates the subscribed topic and stores its ID.
func (s *consumerScenario) createTopic() {
	s.t.Helper()
	createTopic(s.conn("tool"), 2, "t", 4, 1, nil)
	waitFor(s.t, func() bool {
		req := kmsg.NewPtrMetadataRequest()
		name := "t"
		req.Version, req.Topics = 12, []kmsg.MetadataRequestTopic{{Topic: &name}}
		got := roundTrip[*kmsg.MetadataResponse](s.conn("tool"), req).Topics
		s.topic = got[0].TopicID
		return got[0].ErrorCode == 0 && len(got[0].Partitions) == 4 && got[0].Partitions[0].Leader >= 0
	})
}

func (s *consumerScenario) request(name string, modify func(*kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatRequest {
	req := s.versioned(kmsg.NewPtrConsumerGroupHeartbeatRequest()).(*kmsg.ConsumerGroupHeartbeatRequest)
	req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = "g", s.id(name), s.epoch[name], -1
	if name == strings.ToUpper(name) {
		req.InstanceID = &name
	}
	if modify != nil {
		modify(req)
	}
	return req
}

// owning makes a heartbeat report the member's last assignment as owned.
func (s *consumerScenario) owning(name string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if len(s.owns[name]) > 0 {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: s.topic, Partitions: s.owns[name]})
		}
	}
}

func (s *consumerScenario) beat(name, what string, modify func(*kmsg.ConsumerGroupHeartbeatRequest)) {
	s.t.Helper()
	req := s.request(name, modify)
	resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](s.conn("tool"), req)
	if resp.ErrorCode != 0 {
		s.note("%s %s: error %d, epoch %d, message %v", name, what, resp.ErrorCode, resp.MemberEpoch, resp.ErrorMessage != nil)
		return
	}
	summary := "nothing"
	if resp.Assignment != nil {
		var ps []int32
		for _, t := range resp.Assignment.Topics {
			ps = append(ps, t.Partitions...)
		}
		slices.Sort(ps)
		s.owns[name] = ps
		summary = fmt.Sprintf("%d partitions", len(ps))
	}
	s.epoch[name] = max(0, resp.MemberEpoch)
	if resp.MemberID != nil && *resp.MemberID != s.id(name) {
		summary += ", as another member"
	}
	s.note("%s %s: epoch %d, %s", name, what, resp.MemberEpoch, summary)
}

func (s *consumerScenario) describeConsumers() {
	s.t.Helper()
	req := s.versioned(kmsg.NewPtrConsumerGroupDescribeRequest()).(*kmsg.ConsumerGroupDescribeRequest)
	req.Groups = []string{"g", "nobody"}
	for _, g := range roundTrip[*kmsg.ConsumerGroupDescribeResponse](s.conn("tool"), req).Groups {
		s.note("describe %s: %d %s epoch %d assignment epoch %d %q", g.Group, g.ErrorCode, g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName)
		var members []string
		size := func(a kmsg.Assignment) (n int) {
			for _, t := range a.TopicPartitions {
				if t.Topic != "t" || t.TopicID != s.topic {
					n += 100
				}
				n += len(t.Partitions)
			}
			return n
		}
		for _, m := range g.Members {
			members = append(members, fmt.Sprintf("  %s epoch %d %s %s static %v rack %v topics %v regex %v has %d of %d, type %d", s.mask(m.MemberID), m.MemberEpoch,
				m.ClientID, m.ClientHost, m.InstanceID != nil, m.RackID != nil, m.SubscribedTopics, m.SubscribedTopicRegex != nil && *m.SubscribedTopicRegex != "",
				size(m.Assignment), size(m.TargetAssignment), m.MemberType))
		}
		slices.Sort(members)
		s.lines = append(s.lines, members...)
	}
	list := s.versioned(kmsg.NewPtrListGroupsRequest()).(*kmsg.ListGroupsRequest)
	for _, g := range roundTrip[*kmsg.ListGroupsResponse](s.conn("tool"), list).Groups {
		s.note("list: %s %s %s %s", g.Group, g.ProtocolType, g.GroupState, g.GroupType)
	}
}

func (s *consumerScenario) commitOffset(name string, version int16, epoch int32) {
	s.t.Helper()
	req := commitRequest(version, s.id(name), epoch)
	if name == "" {
		req.MemberID = ""
	}
	s.note("%q commits in %d by v%d: %d", name, epoch, version, roundTrip[*kmsg.OffsetCommitResponse](s.conn("tool"), req).Topics[0].Partitions[0].ErrorCode)
}

func (s *consumerScenario) fetchOffset(name string, epoch int32) {
	s.t.Helper()
	req := s.versioned(kmsg.NewPtrOffsetFetchRequest()).(*kmsg.OffsetFetchRequest)
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.MemberEpoch = "g", epoch
	if name != "" {
		id := s.id(name)
		g.MemberID = &id
	}
	g.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}
	req.Groups = []kmsg.OffsetFetchRequestGroup{g}
	got := roundTrip[*kmsg.OffsetFetchResponse](s.conn("tool"), req).Groups[0]
	s.note("%q fetches offsets in %d: %d, %d", name, epoch, got.ErrorCode, len(got.Topics))
}

func (s *consumerScenario) play() {
	s.invalidRequests()
	s.beat("a", "joins", joining)
	s.beat("a", "sends a minimal heartbeat", nil)
	s.beat("a", "sends a full heartbeat", func(r *kmsg.ConsumerGroupHeartbeatRequest) { joining(r); r.MemberEpoch = 2; s.owning("a")(r) })
	s.describeConsumers()
	s.beat("b", "joins", joining)
	s.beat("b", "waits", s.owning("b"))
	had := s.owns["a"]
	s.beat("a", "is asked to revoke", nil)
	s.describeConsumers()
	fewer := s.owns["a"]
	s.owns["a"] = had
	s.beat("a", "has not revoked", s.owning("a"))
	s.owns["a"] = fewer
	s.beat("b", "still waits", nil)
	s.beat("a", "has revoked", s.owning("a"))
	s.beat("b", "is assigned the revoked partitions", nil)
	s.beat("b", "acknowledges its assignment", s.owning("b"))
	s.describeConsumers()
	for _, epoch := range []int32{1, 2, 4, 3} {
		s.beat("a", fmt.Sprintf("sends epoch %d", epoch), func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = epoch; s.owning("a")(r) })
		s.beat("b", fmt.Sprintf("sends epoch %d and claims all partitions", epoch), func(r *kmsg.ConsumerGroupHeartbeatRequest) {
			r.MemberEpoch = epoch
			r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: s.topic, Partitions: []int32{0, 1, 2, 3}}}
		})
	}
	s.offsets()
	s.note("delete: %d", deleteGroup(s.conn("tool"), 2, "g"))
	s.staticMembers()
	s.mixedProtocols()
}

func (s *consumerScenario) invalidRequests() {
	type heartbeat = kmsg.ConsumerGroupHeartbeatRequest
	none, bad := "", "("
	for what, modify := range []func(*heartbeat){
		func(r *heartbeat) { joining(r); r.RebalanceTimeoutMillis = -1 },
		func(r *heartbeat) { joining(r); r.Topics = nil },
		func(r *heartbeat) {
			joining(r)
			r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: s.topic, Partitions: []int32{0}}}
		},
		func(r *heartbeat) { joining(r); r.SubscribedTopicNames = nil },
		func(r *heartbeat) { joining(r); r.MemberID = "" },
		func(r *heartbeat) { joining(r); r.InstanceID = &none },
		func(r *heartbeat) { joining(r); r.RackID = &none },
		func(r *heartbeat) { joining(r); r.Group = "" },
		func(r *heartbeat) { joining(r); r.ServerAssignor = &bad },
		func(r *heartbeat) { joining(r); r.SubscribedTopicRegex = &bad },
		func(r *heartbeat) { joining(r); r.MemberEpoch = -3 },
		func(r *heartbeat) { joining(r); r.MemberEpoch = -2 },
	} {
		s.beat("x", fmt.Sprintf("refused %d", what), modify)
	}
}

func (s *consumerScenario) offsets() {
	for _, epoch := range []int32{0, 1, 2, 3, 4} {
		s.commitOffset("a", 9, epoch)
		s.fetchOffset("a", epoch)
	}
	s.commitOffset("a", 8, 3)
	s.commitOffset("x", 9, 3)
	s.commitOffset("", 9, -1)
	s.fetchOffset("x", 2)
	s.fetchOffset("", -1)
}

func (s *consumerScenario) staticMembers() {
	s.beat("C", "joins", joining)
	s.beat("a", "sees the rebalance", s.owning("a"))
	s.beat("a", "has revoked", s.owning("a"))
	s.beat("b", "sees the rebalance", s.owning("b"))
	s.beat("b", "has revoked", s.owning("b"))
	s.beat("C", "acknowledges its assignment", s.owning("C"))
	s.ids["C"] = "second"
	s.beat("C", "joins with an instance ID in use", joining)
	s.beat("C", "heartbeats with an unknown member ID", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = 4 })
	s.beat("C", "leaves with the wrong member ID", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	s.ids["C"] = "C"
	s.beat("C", "leaves temporarily", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -2 })
	s.describeConsumers()
	s.ids["C"] = "second"
	s.beat("C", "rejoins with a new member ID", joining)
	s.ids["C"] = "C"
	s.beat("C", "is fenced", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = 4 })
	s.ids["C"] = "second"
	s.epoch["C"] = 4
	s.beat("C", "leaves", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	s.beat("C", "has left", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	s.beat("a", "heartbeats after C left", s.owning("a"))
	s.beat("b", "heartbeats after C left", s.owning("b"))
	s.describeConsumers()
}

// mixedProtocols adds a classic member, then removes the KIP-848 members.
func (s *consumerScenario) mixedProtocols() {
	s.join("d")
	generation := s.lastGeneration()
	s.classicSync("d", generation)
	s.heartbeat("d", generation)
	s.heartbeat("d", generation-1)
	s.describeConsumers()
	s.beat("a", "sees the rebalance for d", s.owning("a"))
	s.beat("a", "has revoked for d", s.owning("a"))
	s.beat("b", "sees the rebalance for d", s.owning("b"))
	s.beat("b", "has revoked for d", s.owning("b"))
	s.heartbeat("d", generation)
	s.join("d")
	s.classicSync("d", s.lastGeneration())
	s.heartbeat("d", s.lastGeneration())
	s.commitOffset("d", 8, s.lastGeneration())
	s.commitOffset("d", 8, 99)
	s.beat("a", "leaves", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	s.join("d") // rejoin unprompted: unlike barnabas, Kafka signals a rebalance only after computing the assignment
	s.classicSync("d", s.lastGeneration())
	s.describeConsumers()
	for _, req := range []*kmsg.JoinGroupRequest{s.joinRequest("y", "connect", 10_000, "range"), s.joinRequest("y", "consumer", 10_000, "none")} {
		s.conn("tool").send(req)
		s.note("inconsistent protocol: %d", s.conn("tool").receive(req).(*kmsg.JoinGroupResponse).ErrorCode)
	}
	s.beat("b", "leaves", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	s.describeConsumers()
	s.heartbeat("d", s.lastGeneration())
	s.join("d")
	s.describeConsumers()
	s.leave("d")
	s.describeConsumers()
	s.note("delete: %d", deleteGroup(s.conn("tool"), 2, "g"))
}

// lastGeneration returns the generation in the last recorded JoinGroup response.
func (s *consumerScenario) lastGeneration() int32 {
	for _, l := range slices.Backward(s.lines) {
		if _, rest, ok := strings.Cut(l, " join: generation "); ok {
			var n int32
			_, _ = fmt.Sscan(rest, &n)
			return n
		}
	}
	return -1
}

func (s *consumerScenario) classicSync(name string, generation int32) {
	s.t.Helper()
	req := s.startSync(name, generation)
	resp := s.conn(name).receive(req).(*kmsg.SyncGroupResponse)
	var a kmsg.ConsumerMemberAssignment
	n := 0
	if len(resp.MemberAssignment) > 0 {
		if err := a.ReadFrom(resp.MemberAssignment); err != nil {
			s.t.Fatal(err)
		}
		for _, t := range a.Topics {
			n += len(t.Partitions)
		}
	}
	s.note("%s sync in %d: %d, %d partitions, version %d", name, generation, resp.ErrorCode, n, a.Version)
}

// The scenario produces the same transcript on Apache Kafka 4.4 and on barnabas.
func TestConsumerGroupsLikeKafka(t *testing.T) {
	server := reference.Kafka44(t, "group.initial.rebalance.delay.ms=0", "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1",
		"group.consumer.assignment.interval.ms=0")
	kafka := newConsumerScenario(t, server.Addr)
	kafka.kafka = server
	kafka.createTopic()
	kafka.awaitCoordinator()
	kafka.play()
	ours := newConsumerScenario(t, start(t, nil).addr)
	ours.createTopic()
	ours.play()
	ours.assertMatches(kafka.scenario)
	checkFeatures(t, kafka.conn("tool"), ours.conn("tool"))
}

// checkFeatures compares the supported and finalized group.version with Kafka's.
func checkFeatures(t *testing.T, kafka, ours *client) {
	t.Helper()
	for _, v := range []int16{3, 4} {
		var summary [2]string
		for i, c := range []*client{kafka, ours} {
			req := kmsg.NewPtrApiVersionsRequest()
			req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = v, "test", "1"
			resp := roundTrip[*kmsg.ApiVersionsResponse](c, req)
			for _, f := range resp.SupportedFeatures {
				if f.Name == "group.version" {
					summary[i] += fmt.Sprintf("supported %d to %d; ", f.MinVersion, f.MaxVersion)
				}
			}
			for _, f := range resp.FinalizedFeatures {
				if f.Name == "group.version" {
					summary[i] += fmt.Sprintf("finalised %d to %d, epoch known %v", f.MinVersionLevel, f.MaxVersionLevel, resp.FinalizedFeaturesEpoch >= 0)
				}
			}
		}
		if summary[0] != summary[1] {
			t.Errorf("ApiVersions v%d: Kafka 4.4 reports %q, barnabas %q", v, summary[0], summary[1])
		}
	}
}
