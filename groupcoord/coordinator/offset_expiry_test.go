package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// pass moves the cluster clock and the coordinator's by the same time.
func (s *harness) pass(d time.Duration) {
	for d > 0 {
		step := min(d, time.Minute)
		d -= step
		b, _ := proto.Marshal(&pb.Entry{ClockStepMs: uint64(step.Milliseconds()), Commands: []*pb.Command{{Version: 1, Body: &pb.Command_Tick{Tick: &pb.Tick{}}}}})
		s.index++
		a := s.s.Apply(s.index, s.term, b)
		s.act(s.coordinator.Changed(a.View, a.Changes, s.now-s.start))
		s.advance(step)
	}
}

type commit struct {
	group, topic string
	retention    int64
	from         pb.OffsetOrigin
	member       string
	generation   int32
}

func (s *harness) commit(c commit) {
	s.t.Helper()
	if c.from == 0 {
		c.from = pb.OffsetOrigin_ORIGIN_KAFKA
	}
	if c.member == "" {
		c.generation = -1
	}
	res := s.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: c.group, Member: c.member, Generation: c.generation,
		From: c.from, Items: []*pb.OffsetItem{{Topic: c.topic, Offset: 7, LeaderEpoch: -1, RetentionMs: cmp.Or(c.retention, -1)}}}}})
	if res.Code != pb.Code_OK {
		s.t.Fatalf("commit %+v: %v", c, res)
	}
}

// left lists the remaining offsets as group/topic.
func (s *harness) left() (out []string) {
	v := s.s.View()
	v.Groups(func(g *state.Group) bool {
		v.Offsets(g.Name, func(topic string, _ *state.Offset) bool { out = append(out, g.Name+"/"+topic); return true })
		return true
	})
	return out
}

func (s *harness) wantLeft(when string, want ...string) {
	s.t.Helper()
	if got := s.left(); !slices.Equal(got, want) {
		s.t.Fatalf("%s: offsets %v, want %v", when, got, want)
	}
}

const hour = time.Hour

func newExpiryHarness(t *testing.T) *harness {
	return newHarness(t, core.Config{InitialDelay: -1, MaxSession: 300 * hour, OffsetsRetention: 10 * hour, OffsetsCheck: time.Minute})
}

// In a group that never had members, offsets expire individually. Those written as znodes never do.
func TestSimpleOffsetsExpire(t *testing.T) {
	s := newExpiryHarness(t)
	s.commit(commit{group: "g", topic: "old"})
	s.commit(commit{group: "g", topic: "short", retention: hour.Milliseconds()})
	s.commit(commit{group: "g", topic: "long", retention: 30 * hour.Milliseconds()})
	s.commit(commit{group: "g", topic: "znode", from: pb.OffsetOrigin_ORIGIN_ZNODE})
	s.pass(hour - 2*time.Minute)
	s.wantLeft("before the hour", "g/long", "g/old", "g/short", "g/znode")
	s.pass(4 * time.Minute)
	s.wantLeft("after the hour", "g/long", "g/old", "g/znode")
	s.pass(5 * hour)
	s.commit(commit{group: "g", topic: "young"})
	s.pass(4 * hour)
	s.wantLeft("after the retention", "g/long", "g/young", "g/znode")
	s.pass(21 * hour)
	s.wantLeft("after the longest retention", "g/znode")
	if _, ok := s.s.View().Znode("/consumers/g/offsets/old"); ok {
		t.Error("the directory of expired offsets is still there")
	}
}

// A group that was created only by commits is deleted with its last offset.
func TestGroupExpiresWithItsLastOffset(t *testing.T) {
	s := newExpiryHarness(t)
	for i := range 2*maxExpired + 10 {
		s.commit(commit{group: "g", topic: fmt.Sprintf("t%04d", i)})
	}
	s.pass(11 * hour)
	s.wantLeft("after the retention")
	s.wantGone("g")
}

// Offsets of subscribed topics do not expire while the group has members.
func TestQuietMembersKeepOffsets(t *testing.T) {
	s := newExpiryHarness(t)
	meta := kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType = 3, "g", "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32((200 * hour).Milliseconds()), 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: meta.AppendTo(nil)}}
	s.kafka("a", req)
	s.exec(parse("sync a assign=a:x"))
	s.commit(commit{group: "g", topic: "t", member: s.members["a"], generation: 1})
	s.commit(commit{group: "g", topic: "unread", member: s.members["a"], generation: 1})
	s.commit(commit{group: "g", topic: "named", member: s.members["a"], generation: 1, retention: 60_000})
	s.pass(9 * hour)
	s.wantLeft("while the member is active", "g/t", "g/unread")
	s.pass(20 * hour)
	s.wantLeft("unsubscribed topics expire", "g/t")
	s.exec(parse("leave a"))
	s.pass(9 * hour)
	s.wantLeft("soon after the member left", "g/t")
	s.commit(commit{group: "g", topic: "t"}) // an offset reset restarts the retention period
	s.pass(9 * hour)
	s.wantLeft("soon after the reset", "g/t")
	s.pass(3 * hour)
	s.wantLeft("long after the reset")
	s.wantGone("g")
}

func (s *harness) wantGone(group string) {
	s.t.Helper()
	if _, ok := s.s.View().Group(group); ok {
		s.t.Errorf("group %s is still there", group)
	}
	if _, ok := s.s.View().Znode(state.GroupDir(group)); ok {
		s.t.Errorf("the directory of group %s is still there", group)
	}
}

func TestGroupExpiresAfterOffsetDeletion(t *testing.T) {
	s := newExpiryHarness(t)
	if res := s.apply(&pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: state.MaxLevel}}}); res.Code != pb.Code_OK {
		t.Fatal(res)
	}
	s.exec(parse("join a topics=t"))
	s.commit(commit{group: "tool", topic: "t"})
	s.exec(parse("leave a"))
	s.commit(commit{group: "g", topic: "t"})
	for _, group := range []string{"g", "tool"} {
		if res := s.apply(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: group,
			Items: []*pb.OffsetItem{{Topic: "t"}}}}}); res.Code != pb.Code_OK {
			t.Fatal(res)
		}
	}
	s.pass(hour)
	s.wantGone("g")
	s.wantGone("tool")
}

// A registered ZooKeeper-based consumer keeps offsets committed through the Kafka API from expiring.
func TestZnodeConsumersKeepOffsets(t *testing.T) {
	s := newExpiryHarness(t)
	for _, path := range []string{"/consumers/g", "/consumers/g/ids"} {
		s.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
	}
	s.createEphemeral("/consumers/g/ids/c", "{}")
	s.commit(commit{group: "g", topic: "t"})
	s.pass(30 * hour)
	s.wantLeft("while the consumer is registered", "g/t")
	s.apply(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/ids/c", Version: -1}}})
	s.pass(9 * hour)
	s.wantLeft("soon after the consumer left", "g/t")
	s.pass(2 * hour)
	s.wantLeft("after the retention")
	if _, ok := s.s.View().Znode("/consumers/g/ids"); !ok {
		t.Error("expiry deleted a directory that a client created")
	}
}

// A commit or join between proposing and applying an expiry preserves the offset.
func TestExpiryRacesWithCommit(t *testing.T) {
	s := newExpiryHarness(t)
	s.commit(commit{group: "g", topic: "a"})
	s.commit(commit{group: "g", topic: "b"})
	s.hold = true
	s.pass(10*hour + time.Minute)
	if len(s.held) == 0 {
		t.Fatal("nothing was proposed")
	}
	s.commit(commit{group: "g", topic: "a"})
	s.release()
	s.wantLeft("after a concurrent commit", "g/a")

	s.hold = true
	s.pass(10*hour + time.Minute)
	if len(s.held) == 0 {
		t.Fatal("nothing was proposed")
	}
	for _, path := range []string{"/consumers/g/ids", "/consumers/g/ids/c"} {
		s.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte("{}")}}})
	}
	s.release()
	s.wantLeft("after a concurrent registration", "g/a")
}

// ZooKeeper-based consumers may read topics that the Kafka-protocol members do not subscribe to.
func TestOffsetsOfAMixedGroup(t *testing.T) {
	s := newExpiryHarness(t)
	s.apply(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "g", Generation: 2, State: pb.GroupState_GROUP_STABLE, ProtocolType: "consumer",
		Protocol: "uniform", Consumer: true, Members: []*pb.GroupMember{{Id: "m", Client: "c", Host: "h", SessionMs: int32((200 * hour).Milliseconds()), RebalanceMs: 60_000,
			Consumer: &pb.ConsumerMember{Epoch: 2, Previous: 2, Topics: []string{"other"}}}}}}})
	s.coordinator = New(s.cfg)
	for _, path := range []string{"/consumers/g", "/consumers/g/ids"} {
		s.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
	}
	s.createEphemeral("/consumers/g/ids/c", "{}")
	s.commit(commit{group: "g", topic: "t", member: "m", generation: 2})
	s.pass(30 * hour)
	s.wantLeft("while the ZooKeeper-based consumer is registered", "g/t")
	s.apply(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/ids/c", Version: -1}}})
	s.pass(2 * time.Minute)
	s.wantLeft("after that consumer left")
}

// A pending member keeps an empty group's offsets from expiring.
func TestOffsetsOfAJoiningMember(t *testing.T) {
	s := newExpiryHarness(t)
	s.commit(commit{group: "g", topic: "t"})
	s.pass(9 * hour)
	s.exec(parse("join a v=5 session=360000")) // gets MEMBER_ID_REQUIRED and does not rejoin
	s.pass(5 * hour)
	s.wantLeft("while the member is pending", "g/t")
	s.exec(parse("leave a"))
	s.pass(2 * time.Minute)
	s.wantLeft("after the member left")
}

// Expiry cannot remove offset directories that are container znodes. They must not starve other groups.
func TestContainerDirectoriesDoNotBlockExpiry(t *testing.T) {
	s := newExpiryHarness(t)
	for i := range maxExpiring {
		dir := state.GroupDir(fmt.Sprint("a", i))
		for _, path := range []string{dir, dir + "/offsets"} {
			s.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Container: true}}})
		}
	}
	s.commit(commit{group: "g", topic: "t", retention: time.Minute.Milliseconds()})
	s.pass(5 * time.Minute)
	s.wantLeft("after the retention")
}

// As in Kafka, a group without members and offsets lasts at most offsets.retention.check.interval.ms.
func TestUnusedGroupExpiresWithinCheckInterval(t *testing.T) {
	s := newExpiryHarness(t)
	for _, line := range []string{"join a v=2", "sync a assign=a:x", "leave a"} {
		s.exec(parse(line))
	}
	s.pass(30 * time.Second)
	if _, ok := s.s.View().Group("g"); !ok {
		t.Fatal("the group was deleted early")
	}
	s.pass(time.Minute)
	s.wantGone("g")
}
