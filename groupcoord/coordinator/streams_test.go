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

// streamsGroup is a fixture that answers Streams heartbeats without batching.
type streamsGroup struct {
	*kafkaGroup
	last  kmsg.Response
	epoch map[string]int32
}

func newStreamsGroup(t *testing.T, cfg core.Config) *streamsGroup {
	cfg.InitialDelay, cfg.Settle = -1, -1
	s := &streamsGroup{kafkaGroup: &kafkaGroup{harness: newHarness(t, cfg), topics: map[string]int32{}}, epoch: map[string]int32{}}
	s.onReply = func(_ string, _ core.Request, resp kmsg.Response, _ *pb.Result) { s.last = resp }
	s.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
		Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}}}}})
	return s
}

// beat sends a heartbeat with the given source topic, topology epoch and member epoch, and
// summarizes the response.
func (s *streamsGroup) beat(name, topic string, topology, epoch int32) string {
	s.t.Helper()
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", name, epoch
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.ProcessID = 60_000, &name
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Epoch: topology, Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{topic}}}}
	}
	s.last = nil
	s.kafka(name, req)
	resp, ok := s.last.(*kmsg.StreamsGroupHeartbeatResponse)
	if !ok {
		s.t.Fatalf("%s got unexpected response %+v", name, s.last)
	}
	if resp.ErrorCode != 0 {
		return fmt.Sprintf("%s: %s", errName(resp.ErrorCode), *resp.ErrorMessage)
	}
	s.epoch[name] = resp.MemberEpoch
	tasks := 0
	for _, ts := range resp.ActiveTasks {
		tasks += len(ts.Partitions)
	}
	out := fmt.Sprintf("epoch %d, tasks %d", resp.MemberEpoch, tasks)
	for _, st := range resp.Status {
		out += fmt.Sprintf(", status %d", st.StatusCode)
	}
	return out
}

func (s *streamsGroup) want(got, want string) {
	s.t.Helper()
	if got != want {
		s.t.Errorf("%q, want %q", got, want)
	}
}

// A new group waits for the initial rebalance delay (status 5). A failover ends the delay.
func TestStreamsGroupWaitsForMembers(t *testing.T) {
	for _, lost := range []bool{false, true} {
		s := newStreamsGroup(t, core.Config{StreamsDelay: 3 * time.Second})
		s.grow("t", 4)
		s.want(s.beat("a", "t", 0, 0), "epoch 1, tasks 0, status 5")
		s.advance(time.Second)
		s.want(s.beat("b", "t", 0, 0), "epoch 1, tasks 0, status 5")
		s.want(s.beat("a", "t", 0, 1), "epoch 1, tasks 0, status 5")
		if lost {
			s.failover()
		} else {
			s.advance(2 * time.Second)
		}
		s.want(s.beat("a", "t", 0, 1), "epoch 3, tasks 2")
		s.want(s.beat("b", "t", 0, 1), "epoch 3, tasks 2")
		s.want(s.beat("c", "t", 0, 0), "epoch 4, tasks 0") // later members are not delayed
	}
}

// A heartbeat that is retried after an unknown outcome succeeds. A new one with the previous epoch
// is fenced unless it lists its tasks.
func TestRepeatedStreamsHeartbeat(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	s.grow("t", 2)
	s.want(s.beat("a", "t", 0, 0), "epoch 2, tasks 2")
	s.grow("t", 4)
	s.lose = "applied" // the next proposal is applied, but its result is lost
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", "a", 2, -1
	s.kafka("a", req)
	s.advance(time.Second)
	if resp := s.last.(*kmsg.StreamsGroupHeartbeatResponse); resp.ErrorCode != 0 || resp.MemberEpoch != 3 || len(resp.ActiveTasks) != 1 || len(resp.ActiveTasks[0].Partitions) != 4 {
		t.Errorf("retried heartbeat: %+v", resp)
	}
	if got := s.beat("a", "t", 0, 2); !strings.HasPrefix(got, "FENCED_MEMBER_EPOCH") {
		t.Errorf("new heartbeat with the previous epoch: %s", got)
	}
}

// Only offsets of existing tasks are kept, so that a member cannot fill the coordinator's memory.
func TestOffsetsOfUnknownTasksAreDropped(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	s.grow("t", 2)
	s.want(s.beat("a", "t", 0, 0), "epoch 2, tasks 2")
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", "a", 2, -1
	for _, subtopology := range []string{"0", "1"} {
		for n := range int32(1000) {
			req.TaskOffsets = append(req.TaskOffsets, kmsg.TaskOffset{SubtopologyID: subtopology, Partition: n%500 - 1, Offset: 7})
		}
	}
	req.TaskEndOffsets = req.TaskOffsets
	s.kafka("a", req)
	describe := kmsg.NewPtrStreamsGroupDescribeRequest()
	describe.Groups = []string{"g"}
	s.kafka("a", describe)
	m := s.last.(*kmsg.StreamsGroupDescribeResponse).Groups[0].Members[0]
	for _, kept := range [][]kmsg.TaskOffset{m.TaskOffsets, m.TaskEndOffsets} {
		if len(kept) != 2 || kept[0].Partition != 0 || kept[1].Partition != 1 || kept[1].Offset != 7 {
			t.Errorf("%d offsets are kept of 2 tasks", len(kept))
		}
	}
}

// Oversized client tags are rejected, because they could make group updates too large for the log.
func TestStreamsClientTagsAreLimited(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	s.grow("t", 2)
	s.want(s.beat("a", "t", 0, 0), "epoch 2, tasks 2")
	for _, test := range []struct {
		tags int
		code int16
	}{{5, 0}, {1000, kerr.InvalidRequest.Code}} {
		req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", "a", s.epoch["a"], -1
		for n := range test.tags {
			req.ClientTags = append(req.ClientTags, kmsg.StreamsGroupHeartbeatRequestClientTag{Key: fmt.Sprintf("%020d", n), Value: strings.Repeat("v", 30)})
		}
		s.kafka("a", req)
		resp := s.last.(*kmsg.StreamsGroupHeartbeatResponse)
		if resp.ErrorCode != test.code {
			t.Errorf("%d tags: error %d, want %d", test.tags, resp.ErrorCode, test.code)
		}
		s.epoch["a"] = max(resp.MemberEpoch, s.epoch["a"])
	}
}

// A non-empty group keeps its first member's topology. An older one gets STALE_TOPOLOGY (status 0),
// and a conflicting one is rejected.
func TestStreamsGroupHasOneTopology(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	s.grow("t", 4)
	s.grow("u", 2)
	s.want(s.beat("a", "t", 1, 0), "epoch 2, tasks 4")
	s.want(s.beat("b", "t", 0, 0), "epoch 3, tasks 0, status 0")
	if got := s.beat("c", "u", 1, 0); !strings.HasPrefix(got, "INVALID_REQUEST") {
		t.Error(got)
	}
	s.beat("a", "", 0, -1)
	s.beat("b", "", 0, -1)
	s.want(s.beat("c", "u", 1, 0), "epoch 6, tasks 2")
	s.beat("c", "", 0, -1)
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.Protocols = "g", "consumer", 10_000, []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	s.kafka("d", join)
	if resp, ok := s.last.(*kmsg.JoinGroupResponse); !ok || resp.ErrorCode != 0 || s.row().Streams != nil || resp.Generation <= 6 {
		t.Errorf("a classic member cannot take over an empty group: %+v", s.last)
	}
	if got := s.beat("a", "t", 0, 0); !strings.HasPrefix(got, "GROUP_ID_NOT_FOUND") {
		t.Error(got)
	}
}

// A Streams application cannot share a group with ZooKeeper-based consumers.
func TestStreamsMemberCannotJoinZooKeeperGroup(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.add("g_a", state.DialectJVM, "t:1").start()
	w.pass(5 * time.Second)
	s := &streamsGroup{kafkaGroup: &kafkaGroup{harness: w.harness}, epoch: map[string]int32{}}
	w.onReply = func(_ string, _ core.Request, resp kmsg.Response, _ *pb.Result) { s.last = resp }
	if got := s.beat("a", "t", 0, 0); !strings.HasPrefix(got, "GROUP_ID_NOT_FOUND") || !strings.Contains(got, "ZooKeeper") {
		t.Error(got)
	}
}

// An assignment is resent if the member reports that it lacks a task, which would otherwise never run.
func TestLostStreamsResponseIsResent(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	beat := func(epoch int32, has ...int32) string {
		s.kafka("m", threadBeat(epoch, has...))
		resp := s.last.(*kmsg.StreamsGroupHeartbeatResponse)
		if resp.ActiveTasks == nil {
			return fmt.Sprintf("%s, epoch %d", errName(resp.ErrorCode), resp.MemberEpoch)
		}
		return fmt.Sprintf("%s, epoch %d, tasks %v", errName(resp.ErrorCode), resp.MemberEpoch, resp.ActiveTasks[0].Partitions)
	}
	s.grow("t", 1)
	s.want(beat(0), "ok, epoch 2, tasks [0]")
	s.grow("t", 2)
	s.want(beat(2, 0), "ok, epoch 3, tasks [0 1]") // lost
	s.want(beat(2, 0), "ok, epoch 3, tasks [0 1]")
	s.want(beat(3, 0, 1), "ok, epoch 3")
}

// A static member that returns in another process loses tasks of which that process has a standby:
// both would use the same state directory.
func TestStaticStreamsMemberInAnotherProcess(t *testing.T) {
	s := newStreamsGroup(t, core.Config{StreamsStandbys: 1})
	s.grow("t", 1)
	beat := func(name, instance, process string, epoch int32) string {
		req := threadBeat(epoch)
		req.MemberID, req.InstanceID, req.ProcessID = name, &instance, &process
		if epoch == 0 {
			req.Topology.Subtopologies[0].StateChangelogTopics = []kmsg.TopicInfo{{Topic: "t"}}
		}
		s.kafka(name, req)
		resp := s.last.(*kmsg.StreamsGroupHeartbeatResponse)
		s.epoch[name] = resp.MemberEpoch
		return fmt.Sprintf("%s, active %d, standby %d", errName(resp.ErrorCode), len(resp.ActiveTasks), len(resp.StandbyTasks))
	}
	s.want(beat("a", "ia", "p", 0), "ok, active 1, standby 0")
	s.want(beat("b", "ib", "q", 0), "ok, active 0, standby 1")
	beat("a", "ia", "p", state.StaticLeft)
	s.want(beat("a again", "ia", "q", 0), "ok, active 0, standby 0")
	s.want(beat("b", "ib", "q", s.epoch["b"]), "ok, active 0, standby 0")
	s.want(beat("a again", "ia", "q", s.epoch["a again"]), "ok, active 1, standby 0")
}

// A failed Streams client may request the shutdown only in its leave heartbeat. As in Kafka, the
// remaining members get SHUTDOWN_APPLICATION (status 4) until the group is empty.
func TestStreamsLeaveRequestsShutdown(t *testing.T) {
	for _, epoch := range []int32{-1, state.StaticLeft} {
		s := newStreamsGroup(t, core.Config{})
		s.grow("t", 2)
		s.beat("other", "t", 0, 0)
		join, leave := threadBeat(0), threadBeat(epoch)
		join.InstanceID, leave.InstanceID, leave.ShutdownApplication = new("i"), new("i"), true
		s.kafka("m", join)
		s.kafka("m", leave)
		if got := s.beat("other", "t", 0, s.epoch["other"]); !strings.HasSuffix(got, "status 4") {
			t.Errorf("after a leave with epoch %d, the other member got %q", epoch, got)
		}
	}
}

// The restarted application is not shut down, even if its first join is batched with the last leave.
func TestStreamsShutdownEndsWithTheLastMember(t *testing.T) {
	s := newStreamsGroup(t, core.Config{})
	s.grow("t", 2)
	join, leave, restarted := threadBeat(0), threadBeat(-1), threadBeat(0)
	join.ShutdownApplication, leave.ShutdownApplication, restarted.MemberID = true, true, "restarted"
	s.hold = true
	s.kafka("m", join)
	s.kafka("m", leave)
	s.kafka("restarted", restarted)
	s.release()
	if resp := s.last.(*kmsg.StreamsGroupHeartbeatResponse); resp.MemberID != "restarted" || len(resp.Status) > 0 {
		t.Errorf("member %q got status %+v, want none", resp.MemberID, resp.Status)
	}
}
