package scale

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// member simulates a client that subscribes to all topics of its group.
type member interface {
	// act sends the next request of the protocol, which is a heartbeat once the member has settled.
	act()
	leave()
	// partitions returns how many it reads, or -1 while it is joining.
	partitions() int
}

const timeoutMs = 600_000

// kafkaMember is the part of a member that all Kafka protocols share.
type kafkaMember struct {
	*group
	id      string
	epoch   int32
	reads   int
	waiting bool // for a response
}

func (m *kafkaMember) partitions() int {
	if m.waiting || m.epoch <= 0 {
		return -1
	}
	return m.reads
}

func send[R kmsg.Response](m *kafkaMember, req kmsg.Request, handle func(R)) {
	if m.waiting {
		return
	}
	m.waiting = true
	m.request(core.Request{Kafka: &core.KafkaRequest{Body: req, Client: owner, Nonce: fmt.Sprint(m.last)}}, func(a core.Action) {
		m.waiting = false
		handle(a.Answer.(R))
	})
}

func (m *kafkaMember) check(code int16) {
	if code != 0 {
		m.tb.Fatalf("member %s: %v", m.id, kerr.ErrorForCode(code))
	}
}

type consumerMember struct {
	kafkaMember
	regex  bool
	report []kmsg.ConsumerGroupHeartbeatRequestTopic // nil once it has been sent
}

func (m *consumerMember) act() {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: groupName, MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1, Topics: m.report}
	if m.epoch == 0 {
		req.RebalanceTimeoutMillis, req.Topics, req.SubscribedTopicNames = timeoutMs, []kmsg.ConsumerGroupHeartbeatRequestTopic{}, m.topics
		if m.regex {
			req.SubscribedTopicNames, req.SubscribedTopicRegex = nil, new(topicPrefix+".*")
		}
	}
	send(&m.kafkaMember, req, func(resp *kmsg.ConsumerGroupHeartbeatResponse) {
		m.check(resp.ErrorCode)
		m.epoch, m.report = resp.MemberEpoch, nil
		if resp.Assignment == nil {
			return
		}
		m.reads, m.report = 0, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range resp.Assignment.Topics {
			m.reads += len(t.Partitions)
			m.report = append(m.report, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	})
}

func (m *consumerMember) leave() { m.epoch = -1; m.act() }

type shareMember struct{ kafkaMember }

func (m *shareMember) act() {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: groupName, MemberID: m.id, MemberEpoch: m.epoch}
	if m.epoch == 0 {
		req.SubscribedTopicNames = m.topics
	}
	send(&m.kafkaMember, req, func(resp *kmsg.ShareGroupHeartbeatResponse) {
		m.check(resp.ErrorCode)
		m.epoch = resp.MemberEpoch
		if resp.Assignment == nil {
			return
		}
		m.reads = 0
		for _, t := range resp.Assignment.TopicPartitions {
			m.reads += len(t.Partitions)
		}
	})
}

func (m *shareMember) leave() { m.epoch = -1; m.act() }

// streamsMember is a thread with an endpoint for interactive queries.
type streamsMember struct {
	kafkaMember
	report         []kmsg.TaskIDs // nil once it has been sent
	endpointsEpoch int32
}

const topicsPerSubtopology = 5

func (m *streamsMember) act() {
	req := &kmsg.StreamsGroupHeartbeatRequest{Group: groupName, MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1, EndpointInformationEpoch: m.endpointsEpoch}
	if m.epoch == 0 {
		req.RebalanceTimeoutMillis, req.ProcessID, req.Topology, m.report = timeoutMs, &m.id, &kmsg.StreamsGroupHeartbeatRequestTopology{}, []kmsg.TaskIDs{}
		req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: m.id, Port: 80}
		for topics := range slices.Chunk(m.topics, topicsPerSubtopology) {
			req.Topology.Subtopologies = append(req.Topology.Subtopologies, kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{SubtopologyID: topics[0], SourceTopics: topics})
		}
	}
	if m.report != nil {
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = m.report, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	}
	send(&m.kafkaMember, req, func(resp *kmsg.StreamsGroupHeartbeatResponse) {
		m.check(resp.ErrorCode)
		m.epoch, m.endpointsEpoch, m.report = resp.MemberEpoch, resp.EndpointInformationEpoch, resp.ActiveTasks
		if m.report == nil {
			return
		}
		m.reads = 0
		for _, t := range m.report {
			m.reads += topicsPerSubtopology * len(t.Partitions)
		}
	})
}

func (m *streamsMember) leave() { m.epoch = -1; m.act() }

// classicMember rebalances eagerly.
type classicMember struct {
	kafkaMember
	given      string // its member ID
	generation int32  // kafkaMember.epoch once it has synced
	assignment []kmsg.SyncGroupRequestGroupAssignment
}

func (m *classicMember) act() {
	switch {
	case m.waiting:
	case m.epoch > 0:
		send(&m.kafkaMember, &kmsg.HeartbeatRequest{Group: groupName, MemberID: m.given, Generation: m.epoch}, func(resp *kmsg.HeartbeatResponse) { m.failed(resp.ErrorCode) })
	case m.generation > 0:
		m.sync()
	default:
		m.join()
	}
}

// failed reports whether the member must rejoin.
func (m *classicMember) failed(code int16) bool {
	if code == kerr.RebalanceInProgress.Code || code == kerr.NotCoordinator.Code || code == kerr.IllegalGeneration.Code {
		m.epoch, m.generation = 0, 0
		return true
	}
	m.check(code)
	return false
}

func (m *classicMember) join() {
	metadata := kmsg.ConsumerMemberMetadata{Topics: m.topics}
	req := &kmsg.JoinGroupRequest{Version: 3, Group: groupName, MemberID: m.given, ProtocolType: "consumer", SessionTimeoutMillis: timeoutMs,
		RebalanceTimeoutMillis: timeoutMs, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "roundrobin", Metadata: metadata.AppendTo(nil)}}}
	send(&m.kafkaMember, req, func(resp *kmsg.JoinGroupResponse) {
		if m.failed(resp.ErrorCode) {
			return
		}
		m.given, m.generation, m.assignment = resp.MemberID, resp.Generation, nil
		for i, other := range resp.Members { // only the leader gets them
			var a kmsg.ConsumerMemberAssignment
			for t := i; t < len(m.topics); t += len(resp.Members) {
				a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: m.topics[t], Partitions: state.AllPartitions(int32(m.size.partitions))})
			}
			m.assignment = append(m.assignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID, MemberAssignment: a.AppendTo(nil)})
		}
	})
}

func (m *classicMember) sync() {
	send(&m.kafkaMember, &kmsg.SyncGroupRequest{Group: groupName, MemberID: m.given, Generation: m.generation, GroupAssignment: m.assignment}, func(resp *kmsg.SyncGroupResponse) {
		if m.failed(resp.ErrorCode) {
			return
		}
		var a kmsg.ConsumerMemberAssignment
		if err := a.ReadFrom(resp.MemberAssignment); err != nil {
			m.tb.Fatal(err)
		}
		m.epoch, m.reads = m.generation, 0
		for _, t := range a.Topics {
			m.reads += len(t.Partitions)
		}
	})
}

func (m *classicMember) leave() {
	send(&m.kafkaMember, &kmsg.LeaveGroupRequest{Group: groupName, MemberID: m.given}, func(resp *kmsg.LeaveGroupResponse) { m.check(resp.ErrorCode) })
}

// zooKeeperMember is a JVM high-level consumer with one stream per topic and range assignment. It
// releases all its partitions in one step, and claims in the next.
type zooKeeperMember struct {
	*group
	id       string
	origin   *pb.Origin
	notified id.ZXID // of the last change of its member list
	claiming bool
	owns     []id.TopicPartition
}

func (m *zooKeeperMember) partitions() int {
	if m.notified == 0 || m.claiming {
		return -1
	}
	return len(m.owns)
}

func (m *zooKeeperMember) write(c *pb.Command) {
	c.Origin = m.origin
	m.request(core.Request{Command: c}, func(a core.Action) {
		if a.Reply.Code != pb.Code_OK {
			m.tb.Fatalf("member %s: %v", m.id, a.Reply)
		}
	})
}

func (m *zooKeeperMember) act() {
	row, _ := m.state.View().ZooKeeperGroup(groupName)
	shown := row.Shows(m.id)
	if m.origin == nil {
		m.register()
	}
	if shown == nil {
		return
	}
	changed := row.IDs.Pzxid
	if shown.MemberView != nil {
		changed = cmp.Or(shown.MemberView.Changed, m.notified)
	}
	switch {
	case changed != m.notified:
		for _, p := range m.owns {
			m.do(&pb.Command{Origin: m.origin, Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{
				Path: fmt.Sprintf("%s/owners/%s/%d", state.GroupDir(groupName), p.Topic, p.Partition), Version: -1}}})
		}
		m.notified, m.claiming, m.owns = changed, true, nil
	case m.claiming:
		m.claiming, m.owns = false, m.assignment(row, shown)
		for _, p := range m.owns {
			m.write(&pb.Command{Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: groupName, Topic: p.Topic, Partition: p.Partition,
				Name: fmt.Sprint(p.Partition), Ephemeral: true, Data: []byte(m.id + "-0")}}})
		}
	}
}

func (m *zooKeeperMember) register() {
	streams := map[string]int{}
	for _, t := range m.topics {
		streams[t] = 1
	}
	subscription, _ := json.Marshal(streams)
	m.origin = &pb.Origin{Session: m.createSession(forever), AttachEpoch: 1}
	m.write(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: state.GroupDir(groupName) + "/ids/" + m.id, Ephemeral: true,
		Data: fmt.Appendf(nil, `{"version":1,"subscription":%s,"pattern":"static","timestamp":"1"}`, subscription)}}})
}

func (m *zooKeeperMember) assignment(row *state.ZooKeeperGroup, shown *state.Shown) (partitions []id.TopicPartition) {
	if shown.MemberView != nil {
		shown.MemberView.Assigned.Each(func(p state.TopicIDPartition, _ int32) {
			t, _ := m.state.View().TopicByID(p.Topic)
			partitions = append(partitions, id.TopicPartition{Topic: t.Name, Partition: p.Partition})
		})
		return partitions
	}
	var members []predict.Member // all have all topics, including the placeholders
	for _, other := range row.Members {
		members = append(members, predict.Member{ID: other.ID, Streams: map[string]int{"each": 1}})
	}
	shares, _ := predict.Range.Share(members, map[string][]int32{"each": state.AllPartitions(int32(m.size.partitions))})
	for n := range int32(m.size.partitions) {
		if !strings.HasPrefix(shares["each"][n], m.id) {
			continue
		}
		for _, topic := range m.topics {
			partitions = append(partitions, id.TopicPartition{Topic: topic, Partition: n})
		}
	}
	return partitions
}

func (m *zooKeeperMember) leave() {
	m.do(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: m.origin.Session, AttachEpoch: 1}}})
}
