//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// owning makes a heartbeat report the member's last assignment as owned.
func (e *streamsScenario) owning(name string) func(*streamsBeat) {
	return func(req *streamsBeat) {
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		if w := e.assignment[name]; w != nil {
			req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = w.ActiveTasks, w.StandbyTasks, w.WarmupTasks
		}
	}
}

func (e *streamsScenario) describe() {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrStreamsGroupDescribeRequest()).(*kmsg.StreamsGroupDescribeRequest)
	req.Groups, req.IncludeTopologyDescription = []string{e.group, "nobody"}, true
	for _, g := range roundTrip[*kmsg.StreamsGroupDescribeResponse](e.conn("tool"), req).Groups {
		e.note("describe %s: %d %s %s, assigned %v, by %s, description %d", g.Group, g.ErrorCode, messageText(g.ErrorMessage), g.State, g.Epoch == g.AssignmentEpoch,
			messageText(g.AssignorName), g.TopologyDescriptionStatus)
		if g.Topology != nil {
			e.note("  topology %d", g.Topology.Epoch)
			for _, s := range g.Topology.Subtopologies {
				e.note("  %s: %v %v %+v %+v", s.SubtopologyID, s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics)
			}
		}
		var members []string
		for _, m := range g.Members {
			members = append(members, fmt.Sprintf("  %s %s %s static %v rack %v topology %d %s endpoint %v tags %v offsets %v %v has %s %s of %s %s, classic %v", e.mask(m.MemberID),
				m.ClientID, m.ClientHost, m.InstanceID != nil, m.RackID != nil, m.TopologyEpoch, m.ProcessID, m.UserEndpoint != nil, m.ClientTags, m.TaskOffsets, m.TaskEndOffsets,
				taskCounts(m.Assignment.ActiveTasks), taskCounts(m.Assignment.StandbyTasks), taskCounts(m.TargetAssignment.ActiveTasks),
				taskCounts(m.TargetAssignment.StandbyTasks), m.IsClassic))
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
	asConsumers := e.versioned(kmsg.NewPtrConsumerGroupDescribeRequest()).(*kmsg.ConsumerGroupDescribeRequest)
	asConsumers.Groups = []string{e.group}
	for _, g := range roundTrip[*kmsg.ConsumerGroupDescribeResponse](e.conn("tool"), asConsumers).Groups {
		e.note("as a consumer group: %d %s", g.ErrorCode, messageText(g.ErrorMessage))
	}
}

// commitAndFetch commits and fetches an offset, with the member's epoch plus ahead.
func (e *streamsScenario) commitAndFetch(name string, version int16, ahead int32) {
	e.t.Helper()
	epoch := e.epoch[name] + ahead
	req := commitRequest(version, e.id(name), epoch)
	req.Group = e.group
	if name == "" {
		req.MemberID, req.Generation = "", -1
	}
	e.note("%q commits %d ahead by v%d: %d", name, ahead, version, roundTrip[*kmsg.OffsetCommitResponse](e.conn("tool"), req).Topics[0].Partitions[0].ErrorCode)
	fetch := e.versioned(kmsg.NewPtrOffsetFetchRequest()).(*kmsg.OffsetFetchRequest)
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.MemberEpoch, g.Topics = e.group, req.Generation, []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}
	if name != "" {
		g.MemberID = &req.MemberID
	}
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{g}
	got := roundTrip[*kmsg.OffsetFetchResponse](e.conn("tool"), fetch).Groups[0]
	e.note("%q fetches offsets %d ahead: %d, %d", name, ahead, got.ErrorCode, len(got.Topics))
}

func leaving(req *streamsBeat) { req.MemberEpoch = -1 }

func (e *streamsScenario) play() {
	e.begin("g")
	e.invalidRequests()
	e.beat("a", "joins without its topic", e.joining)
	e.beat("a", "still lacks it", nil)
	e.describe()
	createTopic(e.conn("tool"), 2, "t", 4, 1, nil)
	e.awaitTasks("a", "is assigned all tasks")
	e.beat("a", "acknowledges its assignment", e.owning("a"))
	e.describe()
	e.addSecondMember()
	e.epochs()
	e.topologies()
	e.shutdown()
	e.begin("h")
	e.staticRejoin()
}

func (e *streamsScenario) invalidRequests() {
	none, some := "", []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{0}}}
	for what, modify := range []func(*streamsBeat){
		func(r *streamsBeat) { e.joining(r); r.RebalanceTimeoutMillis = -1 },
		func(r *streamsBeat) { e.joining(r); r.ActiveTasks = some },
		func(r *streamsBeat) { e.joining(r); r.StandbyTasks = some },
		func(r *streamsBeat) { e.joining(r); r.WarmupTasks = some },
		func(r *streamsBeat) { e.joining(r); r.Topology = nil },
		func(r *streamsBeat) { e.joining(r); r.MemberID = "" },
		func(r *streamsBeat) { e.joining(r); r.Group = "" },
		func(r *streamsBeat) { e.joining(r); r.InstanceID = &none },
		func(r *streamsBeat) { e.joining(r); r.RackID = &none },
		func(r *streamsBeat) { e.joining(r); r.Topology.Subtopologies[0].SourceTopicRegex = []string{"x"} },
		func(r *streamsBeat) {
			e.joining(r)
			r.Topology.Subtopologies[1].StateChangelogTopics[0].NumPartitions = 1
		},
		func(r *streamsBeat) { e.joining(r); r.MemberEpoch = 1 },
		func(r *streamsBeat) { r.MemberEpoch, r.ActiveTasks = 1, some },
		func(r *streamsBeat) { r.MemberEpoch = -2 },
		func(r *streamsBeat) { r.MemberEpoch = -3 },
	} {
		e.beat("x", fmt.Sprintf("refused %d", what), modify)
	}
}

// addSecondMember rebalances half of the tasks to a new member.
func (e *streamsScenario) addSecondMember() {
	e.beat("b", "joins", e.joining)
	e.beat("b", "waits", e.owning("b"))
	had := e.assignment["a"]
	e.beat("a", "is asked to revoke", nil)
	e.describe()
	fewer := e.assignment["a"]
	e.assignment["a"] = had
	e.beat("a", "has not revoked", e.owning("a"))
	e.assignment["a"] = fewer
	e.beat("b", "still waits", nil)
	e.beat("a", "has revoked", e.owning("a"))
	e.beat("b", "is assigned the revoked tasks", nil)
	e.beat("b", "acknowledges its assignment", e.owning("b"))
	e.describe()
}

func (e *streamsScenario) epochs() {
	now := e.epoch["a"]
	for _, ahead := range []int32{1, 0, -1, -2} {
		for _, name := range []string{"a", "b"} {
			e.commitAndFetch(name, 9, ahead)
		}
		e.beat("a", fmt.Sprintf("sends its epoch plus %d", ahead), func(r *streamsBeat) { e.owning("a")(r); r.MemberEpoch = now + ahead })
		e.beat("b", fmt.Sprintf("sends its epoch plus %d and claims all tasks", ahead), func(r *streamsBeat) {
			e.owning("b")(r)
			r.MemberEpoch, r.ActiveTasks = now+ahead, []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{0, 1, 2, 3}}}
		})
	}
	e.commitAndFetch("a", 8, 0)
	e.commitAndFetch("x", 9, 0)
	e.commitAndFetch("", 9, 0)
	e.note("delete: %d", deleteGroup(e.conn("tool"), 2, e.group))
	del := kmsg.NewPtrOffsetDeleteRequest()
	del.Group, del.Topics = e.group, []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}}}
	gone := roundTrip[*kmsg.OffsetDeleteResponse](e.conn("tool"), del)
	e.note("delete an offset: %d, %d", gone.ErrorCode, gone.Topics[0].Partitions[0].ErrorCode)
}

func (e *streamsScenario) topologies() {
	e.beat("c", "joins with another topology", func(r *streamsBeat) { e.joining(r); r.Topology.Subtopologies = r.Topology.Subtopologies[:1] })
	e.beat("c", "joins with a newer topology", func(r *streamsBeat) { e.joining(r); r.Topology.Epoch = 1 })
	join := e.joinRequest("d", "consumer", 10_000, "range")
	join.Group, join.MemberID = e.group, ""
	e.conn("tool").send(join)
	e.note("a classic member joins: %d", e.conn("tool").receive(join).(*kmsg.JoinGroupResponse).ErrorCode)
	req := e.versioned(kmsg.NewPtrConsumerGroupHeartbeatRequest()).(*kmsg.ConsumerGroupHeartbeatRequest)
	req.Group, req.MemberID = e.group, "k"
	joining(req)
	resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](e.conn("tool"), req)
	e.note("a consumer joins: %d %s", resp.ErrorCode, messageText(resp.ErrorMessage))
}

// shutdown requests an application shutdown, then empties and deletes the group.
func (e *streamsScenario) shutdown() {
	e.beat("b", "requests shutdown", func(r *streamsBeat) { e.owning("b")(r); r.ShutdownApplication = true })
	e.beat("a", "sees the shutdown request", e.owning("a"))
	e.beat("b", "leaves", leaving)
	e.beat("b", "has left", leaving)
	e.beat("a", "is assigned all tasks", e.owning("a"))
	e.beat("a", "acknowledges its assignment", e.owning("a"))
	e.beat("a", "leaves", leaving)
	e.describe()
	e.commitAndFetch("", 9, 0)
	e.note("delete: %d", deleteGroup(e.conn("tool"), 2, e.group))
	e.describe()
}

// staticRejoin replaces a static member in a group with standby tasks and user endpoints.
func (e *streamsScenario) staticRejoin() {
	at := func(host string, modify func(*streamsBeat)) func(*streamsBeat) {
		return func(r *streamsBeat) {
			modify(r)
			r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: host, Port: 80}
		}
	}
	e.setGroupConfig(e.group, "streams.num.standby.replicas", "1")
	e.setGroupConfig(e.group, "streams.num.standby.replicas", "many")
	e.setGroupConfig(e.group, "streams.heartbeat.interval.ms", "5000")
	e.beat("S", "joins", at("first", e.joining))
	e.awaitTasks("S", "is assigned all tasks")
	e.beat("S", "acknowledges its assignment", e.owning("S"))
	e.beat("a", "joins", at("other", e.joining))
	for range 3 {
		e.beat("S", "heartbeats", nil)
		e.beat("S", "acknowledges its assignment", e.owning("S"))
		e.beat("a", "heartbeats", nil)
		e.beat("a", "acknowledges its assignment", e.owning("a"))
	}
	e.describe()
	e.ids["S"] = "second"
	e.beat("S", "joins with an instance ID in use", at("second", e.joining))
	e.beat("S", "leaves with the wrong member ID", leaving)
	e.ids["S"] = "S"
	e.beat("S", "leaves temporarily", func(r *streamsBeat) { r.MemberEpoch = -2 })
	e.describe()
	e.ids["S"] = "second"
	e.beat("S", "rejoins with a new member ID", at("second", e.joining))
	e.beat("S", "acknowledges its assignment", e.owning("S"))
	e.ids["S"] = "S"
	e.beat("S", "is fenced", nil)
	e.ids["S"] = "second"
	e.beat("a", "heartbeats", nil)
	e.describe()
	e.beat("S", "leaves", leaving)
	e.beat("a", "heartbeats", e.owning("a"))
	e.beat("a", "acknowledges its assignment", e.owning("a"))
	e.describe()
}

// The scenario produces the same transcript on Apache Kafka 4.4 and on barnabas.
func TestStreamsGroupsLikeKafka(t *testing.T) {
	server := reference.Kafka44(t, "group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0")
	kafka := newStreamsScenario(t, server.Addr)
	kafka.kafka = server
	kafka.play()
	f := start(t, nil)
	ours := newStreamsScenario(t, f.addr)
	ours.play()
	ours.assertMatches(kafka.scenario)
}
