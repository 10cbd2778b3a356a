package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Tests of group size limits. A command may span several Raft entries.

const (
	// smallEntry replaces the size limit of a Raft entry, in bytes, so that modest groups exceed it.
	smallEntry = 10_000
	// manyPartitions is the number of partitions whose assignment does not fit into smallEntry.
	manyPartitions = 1000
)

// largeGroup drives the members of group "g" against a coordinator whose Raft entries hold
// smallEntry bytes. Of kafkaGroup, it uses the harness (a manual clock and the real metadata state
// machine) and grow, which creates or extends a topic.
type largeGroup struct {
	*kafkaGroup
	kind      string                   // the protocol of beat: "consumer", "share" or "streams"
	topics    []string                 // the subscription of consumer and share members
	responses map[string]kmsg.Response // latest response, by client name
	tasks     map[string]int           // number of active tasks, by client name
}

func newLargeGroup(t *testing.T, kind string) *largeGroup {
	return newLargeGroupWith(t, core.Config{}, kind)
}

// newLargeGroupWith returns a fixture. For the kinds that beat speaks,
// it creates manyPartitions partitions. For any other kind, it creates no topic.
func newLargeGroupWith(t *testing.T, cfg core.Config, kind string) *largeGroup {
	cfg.InitialDelay, cfg.Settle = -1, -1 // a join does not wait for further members
	s := &largeGroup{
		kafkaGroup: &kafkaGroup{harness: newHarness(t, cfg), topics: map[string]int32{}},
		kind:       kind,
		responses:  map[string]kmsg.Response{},
		tasks:      map[string]int{},
	}
	s.onReply = func(name string, _ core.Request, resp kmsg.Response, _ *pb.Result) { s.responses[name] = resp }
	s.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
		DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
		Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}},
	}}})
	s.entry = smallEntry
	switch kind {
	case "streams":
		s.grow("t", manyPartitions)
	case "consumer", "share":
		for i := range manyPartitions {
			s.topics = append(s.topics, fmt.Sprintf("%016d", i))
			s.grow(s.topics[i], 1)
		}
	}
	return s
}

// beat joins or sends the next heartbeat. It returns the error code and the assignment's size: the
// number of topics, or of active tasks in a streams group.
func (s *largeGroup) beat(name string) (code int16, given int) {
	switch s.kind {
	case "consumer":
		return s.consumerBeat(name)
	case "share":
		return s.shareBeat(name)
	}
	return s.streamsBeat(name)
}

func (s *largeGroup) consumerBeat(name string) (code int16, topics int) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", name, 60_000
	req.SubscribedTopicNames, req.Topics = s.topics, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if last, ok := s.responses[name].(*kmsg.ConsumerGroupHeartbeatResponse); ok && last.ErrorCode == 0 {
		req.MemberEpoch = last.MemberEpoch
		req.SubscribedTopicNames, req.RebalanceTimeoutMillis = nil, -1 // unchanged
		for _, t := range last.Assignment.Topics {
			owned := kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions}
			req.Topics = append(req.Topics, owned)
		}
	}
	before := s.responses[name]
	s.kafka(name, req)
	resp := s.responses[name].(*kmsg.ConsumerGroupHeartbeatResponse)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode, 0
	}
	if resp.Assignment == nil { // unchanged
		resp.Assignment = before.(*kmsg.ConsumerGroupHeartbeatResponse).Assignment
	}
	return 0, len(resp.Assignment.Topics)
}

func (s *largeGroup) shareBeat(name string) (code int16, topics int) {
	req := kmsg.NewPtrShareGroupHeartbeatRequest()
	req.Version, req.GroupID, req.MemberID, req.SubscribedTopicNames = 1, "g", name, s.topics
	if last, ok := s.responses[name].(*kmsg.ShareGroupHeartbeatResponse); ok && last.ErrorCode == 0 {
		req.MemberEpoch = last.MemberEpoch
	}
	s.kafka(name, req)
	resp := s.responses[name].(*kmsg.ShareGroupHeartbeatResponse)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode, 0
	}
	return 0, len(resp.Assignment.TopicPartitions)
}

func (s *largeGroup) streamsBeat(name string) (code int16, activeTasks int) {
	epoch := int32(0)
	if last, ok := s.responses[name].(*kmsg.StreamsGroupHeartbeatResponse); ok && last.ErrorCode == 0 {
		epoch = last.MemberEpoch
	}
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", name, epoch, -1
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.ProcessID = 60_000, &name
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
				{SubtopologyID: "0", SourceTopics: []string{"t"}},
			},
		}
	}
	s.kafka(name, req)
	resp := s.responses[name].(*kmsg.StreamsGroupHeartbeatResponse)
	if resp.ActiveTasks != nil { // nil means unchanged
		s.tasks[name] = 0
	}
	for _, ts := range resp.ActiveTasks {
		s.tasks[name] += len(ts.Partitions)
	}
	return resp.ErrorCode, s.tasks[name]
}

// metadataBytes returns the size that counts towards max.metadata.bytes.
func (s *largeGroup) metadataBytes() int { return s.s.View().ClientBytes() }

// Groups with server-side assignment keep working when an update exceeds one Raft entry.
func TestLargeGroupUpdatesAreSplit(t *testing.T) {
	const all = manyPartitions
	for _, kind := range []string{"consumer", "share", "streams"} {
		t.Run(kind, func(t *testing.T) {
			s := newLargeGroup(t, kind)
			if code, given := s.beat("a"); code != 0 || given != all {
				t.Fatalf("the first member: %s, %d partitions of %d", errName(code), given, all)
			}
			if s.inParts == 0 {
				t.Fatal("no change was larger than an entry: this tests nothing")
			}
			s.beat("b")
			s.failover()
			given := map[string]int{}
			for range 4 { // a revokes, then b receives
				for _, name := range []string{"a", "b"} {
					code, n := s.beat(name)
					given[name] = n
					if code != 0 {
						t.Fatalf("%s: %s", name, errName(code))
					}
				}
			}
			if kind != "share" && (given["a"] != all/2 || given["b"] != all/2) {
				t.Errorf("unbalanced assignment sizes: %v", given)
			}
		})
	}
}

// Member metadata counts towards max.metadata.bytes, with 25% extra headroom. Existing members
// continue at the limit, and departures free space.
func TestMembersCountInMetadata(t *testing.T) {
	const limit, memberBytes = 200_000, 10_000
	for _, kind := range []string{"consumer", "share", "classic"} {
		t.Run(kind, func(t *testing.T) {
			s := newLargeGroupWith(t, core.Config{MaxMetadata: limit}, "")
			s.kind = kind
			if kind != "classic" {
				s.topics = []string{strings.Repeat("x", memberBytes)}
			}
			join := func(name string) int16 {
				if kind != "classic" {
					code, _ := s.beat(name)
					return code
				}
				req := kmsg.NewPtrJoinGroupRequest()
				req.Version, req.Group, req.MemberID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 2, name, "", "other", 10_000, 60_000
				if last, ok := s.responses[name].(*kmsg.JoinGroupResponse); ok {
					req.MemberID = last.MemberID
				}
				req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, memberBytes)}}
				s.kafka(name, req)
				return s.responses[name].(*kmsg.JoinGroupResponse).ErrorCode
			}
			n := 0
			for ; join(fmt.Sprint("m", n)) == 0; n++ {
				if n > 2*limit/memberBytes {
					t.Fatalf("%d members were admitted", n)
				}
			}
			if bytes := s.metadataBytes(); bytes <= limit+limit/4 || bytes > limit+limit/4+3*memberBytes {
				t.Errorf("%d members of %d bytes are accounted as %d", n, memberBytes, bytes)
			}
			if code := s.responses[fmt.Sprint("m", n)]; !strings.Contains(fmt.Sprint(code), fmt.Sprint(kerr.GroupMaxSizeReached.Code)) {
				t.Errorf("the member over the limit got %+v", code)
			}
			if code := join("m0"); code != 0 {
				t.Errorf("existing member: %s", errName(code))
			}
			s.advance(2 * time.Minute) // all sessions expire
			if code := join("new"); code != 0 {
				t.Errorf("after the others have gone: %s", errName(code))
			}
		})
	}
}

// A classic group works with large subscriptions and assignments.
func TestLargeClassicGroup(t *testing.T) {
	s := newLargeGroup(t, "classic")
	const members = 30
	ids := make([]string, members)
	long := strings.Repeat("x", 50_000)
	join := func(i int) {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.MemberID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 2, "g", ids[i], "other", 10_000, 60_000
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: []byte(long)}}
		s.kafka(fmt.Sprint(i), req)
	}
	for i := range members {
		join(i)
		if resp, ok := s.responses[fmt.Sprint(i)].(*kmsg.JoinGroupResponse); ok {
			ids[i] = resp.MemberID
		}
		for j := range i { // the others rejoin
			join(j)
		}
		for j := range i + 1 {
			if resp := s.responses[fmt.Sprint(j)].(*kmsg.JoinGroupResponse); resp.ErrorCode != 0 {
				t.Fatalf("member %d of %d: %s", j, i+1, errName(resp.ErrorCode))
			} else {
				ids[j] = resp.MemberID
			}
		}
	}
	leader := s.responses["0"].(*kmsg.JoinGroupResponse)
	for i := members - 1; i >= 0; i-- {
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 2, "g", ids[i], leader.Generation
		if ids[i] == leader.LeaderID {
			for _, m := range leader.Members {
				req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: []byte(long)})
			}
		}
		s.kafka(fmt.Sprint(i), req)
	}
	for i := range members {
		if resp, ok := s.responses[fmt.Sprint(i)].(*kmsg.SyncGroupResponse); !ok || resp.ErrorCode != 0 || len(resp.MemberAssignment) != len(long) {
			t.Fatalf("member %d did not receive its assignment: %T", i, s.responses[fmt.Sprint(i)])
		}
	}
	if s.inParts == 0 {
		t.Error("no change was larger than an entry: this tests nothing")
	}
}

// Leaders' assignments also count towards max.metadata.bytes. One of ordinary size is always accepted.
func TestAssignmentsCountInMetadata(t *testing.T) {
	const limit, assigned, groups = 200_000, 50_000, 20
	s := newLargeGroupWith(t, core.Config{MaxMetadata: limit}, "")
	for i := range groups {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 2, fmt.Sprint(i), "other", 10_000, 60_000
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p"}}
		s.kafka(req.Group, req)
	}
	sync := func(group, bytes int) int16 {
		joined := s.responses[fmt.Sprint(group)].(*kmsg.JoinGroupResponse)
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 2, fmt.Sprint(group), joined.MemberID, joined.Generation
		req.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: make([]byte, bytes)}}
		s.kafka("sync", req)
		return s.responses["sync"].(*kmsg.SyncGroupResponse).ErrorCode
	}
	var last int16
	for i := range groups {
		last = sync(i, assigned)
	}
	if bytes := s.metadataBytes(); bytes < limit || bytes > 2*limit || last != kerr.GroupMaxSizeReached.Code {
		t.Errorf("the groups use %d bytes, and the last leader got %s", bytes, errName(last))
	}
	if code := sync(groups-1, 1000); code != 0 {
		t.Errorf("a usual assignment: %s", errName(code))
	}
}

// Member.Told, the size of a member's metadata, includes every field that a client can enlarge.
func TestAllMemberMetadataCounts(t *testing.T) {
	const size = 10_000
	rack := strings.Repeat("x", size)
	for name, m := range map[string]*state.Member{
		"a consumer's rack":       {Consumer: &state.ConsumerMember{Rack: rack}},
		"a thread's rack":         {Streams: &state.StreamsMember{Rack: rack}},
		"a share consumer's rack": {Share: &state.ShareMember{Rack: rack}},
		"empty protocols":         {Protocols: make([]state.GroupProtocol, size)},
	} {
		if m.Told() < size {
			t.Errorf("%s: %d bytes", name, m.Told())
		}
	}
}
