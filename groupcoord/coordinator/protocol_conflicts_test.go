package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// protocolRequests are requests of all group protocols, for the same group and member ID.
var protocolRequests = []struct {
	name string
	do   func(*streamsGroup)
}{
	{"a classic member joins", func(s *streamsGroup) { s.kafka("classic", classicJoin()) }},
	{"a classic member joins and disconnects", func(s *streamsGroup) {
		s.kafka("gone", classicJoin())
		s.exec(line{command: "cancel", name: "gone"})
	}},
	{"LeaveGroup", func(s *streamsGroup) { s.kafka("leaver", &kmsg.LeaveGroupRequest{Group: "g", MemberID: "m"}) }},
	{"a consumer joins", func(s *streamsGroup) { s.kafka("consumer", consumerBeat(0)) }},
	{"a consumer leaves", func(s *streamsGroup) { s.kafka("consumer", consumerBeat(-1)) }},
	{"a thread joins", func(s *streamsGroup) { s.kafka("thread", threadBeat(0)) }},
	{"a thread leaves", func(s *streamsGroup) { s.kafka("thread", threadBeat(-1)) }},
	{"a share consumer joins", func(s *streamsGroup) {
		s.kafka("sharer", &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}})
	}},
}

func classicJoin() *kmsg.JoinGroupRequest {
	meta := kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}
	return &kmsg.JoinGroupRequest{Version: 3, Group: "g", ProtocolType: "consumer", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 20_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: meta.AppendTo(nil)}}}
}

func consumerBeat(epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: "g", MemberID: "m", MemberEpoch: epoch, RebalanceTimeoutMillis: 20_000,
		SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
}

// threadBeat returns the heartbeat of a stream thread that runs the given tasks of topic t.
func threadBeat(epoch int32, has ...int32) *kmsg.StreamsGroupHeartbeatRequest {
	req := &kmsg.StreamsGroupHeartbeatRequest{Version: 1, Group: "g", MemberID: "m", MemberEpoch: epoch, RebalanceTimeoutMillis: 20_000, ProcessID: new("p"),
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{}}
	if epoch == 0 {
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"t"}}}}
	}
	if len(has) > 0 {
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: has}}
	}
	return req
}

// newAllProtocols returns a fixture with topic t, at a feature level that enables all protocols.
func newAllProtocols(t *testing.T, cfg core.Config) *streamsGroup {
	s := newStreamsGroup(t, cfg)
	s.must(&pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: state.MaxLevel}}})
	s.grow("t", 2)
	s.cfg = cfg
	s.failover()
	return s
}

// Applications with different protocols may share a group ID by mistake. In any order, all requests
// are answered, Apply rejects no update, and no members are left behind.
func TestProtocolsRaceForOneGroup(t *testing.T) {
	n := len(protocolRequests)
	for _, gathered := range []bool{true, false} { // whether joins are batched (Config.Settle)
		for order := range n * n * n {
			cfg := core.Config{}
			if !gathered {
				cfg.Settle = -1
			}
			s := newAllProtocols(t, cfg)
			s.hold = true  // queue proposals until release
			if !gathered { // queues the requests behind an update that empties the group
				s.kafka("first", consumerBeat(0))
				s.kafka("first", consumerBeat(-1))
			}
			what := fmt.Sprintf("gathered %v", gathered)
			for _, i := range []int{order / n / n, order / n % n, order % n} {
				what += ", " + protocolRequests[i].name
				protocolRequests[i].do(s)
			}
			s.release()
			s.advance(2 * time.Minute)
			if row := s.row(); len(s.open) > 0 || row != nil && len(row.Members) > 0 || strings.Contains(s.out.String(), "group update rejected") {
				t.Fatalf("%s: %d requests wait, the group is %+v\n%s", what, len(s.open), row, s.out.String())
			}
		}
	}
}

// As in Kafka, classic requests do not affect a streams group.
func TestStreamsGroupKnowsNoClassicMembers(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	s.grow("t", 2)
	s.want(s.beat("m", "t", 0, 0), "epoch 2, tasks 2")
	s.out.Reset()
	s.kafka("m", &kmsg.HeartbeatRequest{Group: "g", MemberID: "m", Generation: 2})
	s.kafka("m", &kmsg.SyncGroupRequest{Group: "g", MemberID: "m", Generation: 2})
	s.kafka("m", &kmsg.LeaveGroupRequest{Group: "g", MemberID: "m"})
	s.want(s.out.String(), "> m heartbeat: UNKNOWN_MEMBER_ID\n> m sync: UNKNOWN_MEMBER_ID \n> m leave: UNKNOWN_MEMBER_ID\n")
	s.want(s.beat("m", "t", 0, 2), "epoch 2, tasks 0")
}

// The SyncGroup deadline is cleared with the classic members, or the coordinator would spin on it.
func TestSyncDeadlineEndsWithClassicMembers(t *testing.T) {
	s := newAllProtocols(t, core.Config{InitialDelay: -1, Settle: -1})
	s.hold = true
	s.kafka("classic", classicJoin())
	s.kafka("consumer", consumerBeat(0))
	s.kafka("classic", &kmsg.LeaveGroupRequest{Group: "g", MemberID: "classic-1"})
	s.kafka("consumer", consumerBeat(-1))
	s.kafka("thread", threadBeat(0))
	s.release()
	s.advance(30 * time.Second)
	if row := s.row(); row.Streams == nil || len(row.Members) != 1 {
		t.Errorf("%+v\n%s", row, s.out.String())
	}
}
