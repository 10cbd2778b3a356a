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

func (e *shareScenario) describe() {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrShareGroupDescribeRequest()).(*kmsg.ShareGroupDescribeRequest)
	req.GroupIDs = []string{e.group, "nobody"}
	for _, g := range roundTrip[*kmsg.ShareGroupDescribeResponse](e.conn("tool"), req).Groups {
		e.note("describe %s: %d %s %s, assigned %v, by %s, operations %d", g.GroupID, g.ErrorCode, messageText(g.ErrorMessage), g.GroupState, g.GroupEpoch == g.AssignmentEpoch, g.Assignor, g.AuthorizedOperations)
		var members []string
		for _, m := range g.Members {
			members = append(members, fmt.Sprintf("  %s %s %s rack %v reads %v, in the group's epoch %v, of %d topics", m.MemberID, m.ClientID, m.ClientHost, m.RackID != nil, m.SubscribedTopicNames,
				m.MemberEpoch == g.GroupEpoch, len(m.Assignment.TopicPartitions)))
		}
		slices.Sort(members)
		e.lines = append(e.lines, members...)
	}
	list := e.versioned(kmsg.NewPtrListGroupsRequest()).(*kmsg.ListGroupsRequest)
	for _, g := range roundTrip[*kmsg.ListGroupsResponse](e.conn("tool"), list).Groups {
		if g.Group == e.group {
			e.note("list: %s %s %s %s", g.Group, g.ProtocolType, g.GroupState, g.GroupType)
		}
	}
	old := e.versioned(kmsg.NewPtrDescribeGroupsRequest()).(*kmsg.DescribeGroupsRequest)
	old.Groups = []string{e.group}
	for _, g := range roundTrip[*kmsg.DescribeGroupsResponse](e.conn("tool"), old).Groups {
		e.note("as a classic group: %d %s", g.ErrorCode, g.State)
	}
	asConsumers := e.versioned(kmsg.NewPtrConsumerGroupDescribeRequest()).(*kmsg.ConsumerGroupDescribeRequest)
	asConsumers.Groups = []string{e.group}
	for _, g := range roundTrip[*kmsg.ConsumerGroupDescribeResponse](e.conn("tool"), asConsumers).Groups {
		e.note("as a consumer group: %d %s", g.ErrorCode, messageText(g.ErrorMessage))
	}
}

func (e *shareScenario) alterOffsets(what, group, topic string, offset int64) {
	e.t.Helper()
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID, req.Topics = group, []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}}}}
	resp := roundTrip[*kmsg.AlterShareGroupOffsetsResponse](e.conn("tool"), req)
	e.note("alter offsets %s: %d %s", what, resp.ErrorCode, messageText(resp.ErrorMessage))
	for _, t := range resp.Topics {
		e.note("  %s: %d %s", t.Topic, t.Partitions[0].ErrorCode, messageText(t.Partitions[0].ErrorMessage))
	}
}

func (e *shareScenario) deleteOffsets(what string, topics ...string) {
	e.t.Helper()
	req := kmsg.NewPtrDeleteShareGroupOffsetsRequest()
	req.GroupID = e.group
	for _, t := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: t})
	}
	resp := roundTrip[*kmsg.DeleteShareGroupOffsetsResponse](e.conn("tool"), req)
	e.note("delete offsets %s: %d %s", what, resp.ErrorCode, messageText(resp.ErrorMessage))
	slices.SortFunc(resp.Topics, func(a, b kmsg.DeleteShareGroupOffsetsResponseTopic) int { return strings.Compare(a.Topic, b.Topic) })
	for _, t := range resp.Topics {
		e.note("  %s: %d %s", t.Topic, t.ErrorCode, messageText(t.ErrorMessage))
	}
}

func (e *shareScenario) play() {
	e.topic = createTopic(e.conn("tool"), 7, "t", 2, 1, nil).TopicID
	e.begin("g")
	e.invalidRequests()
	for _, c := range [][2]string{
		{"share.auto.offset.reset", "earliest"},
		{"share.auto.offset.reset", "first"},
		{"share.auto.offset.reset", "by_duration:PT1H"},
		{"share.auto.offset.reset", "by_duration:1H"},
		{"share.auto.offset.reset", "earliest"},
		{"share.record.lock.duration.ms", "15000"},
		{"share.record.lock.duration.ms", "1"},
		{"share.record.lock.duration.ms", "60000"},
		{"share.isolation.level", "read_committed"},
		{"share.isolation.level", "all"},
		{"share.delivery.count.limit", "3"},
		{"share.partition.max.record.locks", "1000"},
		{"share.renew.acknowledge.enable", "true"},
		{"share.session.timeout.ms", "46000"},
		{"share.heartbeat.interval.ms", "6000"},
	} {
		e.setGroupConfig(e.group, c[0], c[1])
	}
	e.beat("a", "joins", e.joining)
	e.awaitAssignment("a", 2)
	e.describe()
	e.offsets()
	e.offsets("t", "nowhere")
	e.produce(4)
	e.records()
	e.sessions()
	e.conflicts()
	e.leaveAndDelete()
}

func (e *shareScenario) invalidRequests() {
	none := ""
	for what, modify := range []func(*shareBeat){
		func(r *shareBeat) { e.joining(r); r.GroupID = "" },
		func(r *shareBeat) { e.joining(r); r.RackID = &none },
		func(r *shareBeat) { e.joining(r); r.SubscribedTopicNames = nil },
		func(r *shareBeat) { e.joining(r); r.SubscribedTopicNames = []string{} },
		func(r *shareBeat) { r.MemberEpoch = -2 },
	} {
		e.beat("x", fmt.Sprintf("refused %d", what), modify)
	}
}

// conflicts tries admin operations on a non-empty group, and joins across group types.
func (e *shareScenario) conflicts() {
	e.alterOffsets("of a group with members", e.group, "t", 3)
	e.deleteOffsets("of a group with members", "t")
	e.note("delete: %d", deleteGroup(e.conn("tool"), 2, e.group))
	join := e.joinRequest("d", "consumer", 10_000, "range")
	join.Group, join.MemberID = e.group, ""
	e.conn("tool").send(join)
	e.note("a classic member joins: %d", e.conn("tool").receive(join).(*kmsg.JoinGroupResponse).ErrorCode)
	req := e.versioned(kmsg.NewPtrConsumerGroupHeartbeatRequest()).(*kmsg.ConsumerGroupHeartbeatRequest)
	req.Group, req.MemberID = e.group, "k"
	joining(req)
	resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](e.conn("tool"), req)
	e.note("a consumer joins: %d %s", resp.ErrorCode, messageText(resp.ErrorMessage))
	commit := commitRequest(9, "", -1)
	commit.Group = e.group
	e.note("an offset is committed: %d", roundTrip[*kmsg.OffsetCommitResponse](e.conn("tool"), commit).Topics[0].Partitions[0].ErrorCode)
	e.note("a sends a future member epoch: %d", e.beat("a", "", func(r *shareBeat) { r.MemberEpoch += 100 }).ErrorCode)
	commit.Group = "simple"
	e.note("another group commits: %d", roundTrip[*kmsg.OffsetCommitResponse](e.conn("tool"), commit).Topics[0].Partitions[0].ErrorCode)
	e.beat("a", "joins a classic group", func(r *shareBeat) { e.joining(r); r.GroupID = "simple" })
}

func (e *shareScenario) leaveAndDelete() {
	e.beat("a", "leaves", func(r *shareBeat) { r.MemberEpoch = -1 })
	e.beat("a", "has left", func(r *shareBeat) { r.MemberEpoch = -1 })
	e.describe()
	e.alterOffsets("", e.group, "t", 3)
	e.alterOffsets("of an unknown topic", e.group, "nowhere", 3)
	e.alterOffsets("of an unknown group", "somebody", "t", 3)
	e.offsets()
	e.deleteOffsets("", "t", "nowhere")
	e.deleteOffsets("again", "t")
	e.offsets()
	e.note("delete: %d", deleteGroup(e.conn("tool"), 2, e.group))
	e.describe()
}

// The scenario produces the same transcript on Apache Kafka 4.4 and on barnabas.
func TestShareGroupsLikeKafka(t *testing.T) {
	server := reference.Kafka44(t,
		"group.share.assignment.interval.ms=0", "group.share.min.heartbeat.interval.ms=1000")
	kafka := newShareScenario(t, server.Addr)
	kafka.kafka = server
	// Create the share state topic now: Kafka retries its own lookups only a few times.
	find := &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: 2, CoordinatorKeys: []string{"g:AAAAAAAAAAAAAAAAAAAAAg:0"}}
	waitFor(t, func() bool {
		return roundTrip[*kmsg.FindCoordinatorResponse](kafka.conn("tool"), find).Coordinators[0].ErrorCode == 0
	})
	kafka.play()
	f := start(t, nil)
	f.raiseLevel(t)
	ours := newShareScenario(t, f.addr)
	ours.play()
	ours.assertMatches(kafka.scenario)
}
