package lagwatch

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const backlogID = "backlog-backlog-"

func noMoves([]Owner) []Move { return nil }

// backlog is a topic of four partitions that the group "app" reads. Of two brokers, one leads the even
// partitions and the other the odd ones.
type backlog struct {
	state   *state.State
	apply   func(*pb.Command) *pb.Result
	fetches map[int32]fetch
	brokers [2]detector
	now     time.Duration
}

func newBacklog(t *testing.T) *backlog {
	b := &backlog{fetches: map[int32]fetch{}}
	b.state, b.apply = twoGroups(t)
	b.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "backlog", TopicId: []byte(backlogID),
		Assignments: slices.Repeat([]*pb.Assignment{{Replicas: []int32{1}}}, 4)}}})
	return b
}

func (b *backlog) putGroup(name string, members ...*pb.GroupMember) {
	put := &pb.PutGroup{Group: name, Generation: 1, State: pb.GroupState_GROUP_STABLE, ProtocolType: "consumer", Members: members, Consumer: members[0].Consumer != nil}
	if g, ok := b.state.View().Group(name); ok {
		put.GroupVersion = g.Version
	}
	b.apply(&pb.Command{Level: state.MaxLevel, Body: &pb.Command_PutGroup{PutGroup: put}})
}

func classicMember(name string, partitions ...int32) *pb.GroupMember {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"backlog"}}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "backlog", Partitions: partitions}}}
	return &pb.GroupMember{Id: name, Client: name, Host: "h", Assignment: assignment.AppendTo(nil),
		Protocols: []*pb.GroupProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
}

func consumerMember(name string, partitions ...int32) *pb.GroupMember {
	return &pb.GroupMember{Id: name, Client: name, Host: "h", Consumer: &pb.ConsumerMember{Epoch: 1, Topics: []string{"backlog"},
		Assigned: []*pb.TopicPartitions{{TopicId: []byte(backlogID), Partitions: partitions, Epochs: slices.Repeat([]int32{1}, len(partitions))}},
		Target:   []*pb.TopicPartitions{{TopicId: []byte(backlogID), Partitions: partitions}}}}
}

// assign gives each partition to the member that its letter in owners names, or to none for '-'.
func (b *backlog) assign(owners string, member func(string, ...int32) *pb.GroupMember) {
	held := map[rune][]int32{}
	for n, name := range owners {
		held[name] = append(held[name], int32(n))
	}
	var members []*pb.GroupMember
	for _, name := range "ab" {
		if len(held[name]) > 0 {
			members = append(members, member(string(name), held[name]...))
		}
	}
	b.putGroup("app", members...)
}

// claim is assign for JVM consumers. streams has the number of each partition's stream.
func (b *backlog) claim(owners, streams string) {
	session := b.apply(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: "h"}}}).Value
	const registration = `{"version":1,"subscription":{"backlog":2},"pattern":"static","timestamp":"1"}`
	znodes := [][2]string{{""}, {"/ids"}, {"/owners"}, {"/owners/backlog"}, {"/ids/a", registration}, {"/ids/b", registration}}
	for n, name := range owners {
		if name != '-' {
			znodes = append(znodes, [2]string{fmt.Sprint("/owners/backlog/", n), fmt.Sprintf("%c-%c", name, streams[n])})
		}
	}
	for _, z := range znodes {
		b.apply(&pb.Command{Origin: &pb.Origin{Session: session, AttachEpoch: 1}, Body: &pb.Command_CreateZnode{
			CreateZnode: &pb.CreateZnode{Path: state.GroupDir("app") + z[0], Data: []byte(z[1]), Ephemeral: z[1] != ""}}})
	}
}

// connect has the client that each letter names fetch its partition once.
func (b *backlog) connect(clients string) {
	for n, name := range clients {
		if name != '-' {
			b.fetches[int32(n)] = fetchBy(string(name), "h", 0)
		}
	}
}

func (b *backlog) fetchFirst() { b.fetches[0] = fetchBy("a", "h", b.fetches[0].reached+1) }

func (b *backlog) commitFirst() {
	b.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "app", Generation: -1, By: "app@h",
		Items: []*pb.OffsetItem{{Topic: "backlog", Offset: int64(b.now / time.Minute)}}}}})
}

// run calls step before each sample. Its result has a character for each partition: the owner with which
// it was last reported, '-' for a report without an owner, and '.' if it was never reported.
func (b *backlog) run(d time.Duration, step func()) string {
	reported := []byte("....")
	for end := b.now + d; b.now <= end; b.now += sampleInterval {
		step()
		fetches := map[id.TopicPartition][]fetch{}
		for n, f := range b.fetches {
			fetches[id.TopicPartition{Topic: "backlog", Partition: n}] = []fetch{f}
		}
		for i := range b.brokers {
			b.brokers[i].check(scene{Now: b.now, View: b.state.View(), Fetches: fetches,
				Log: func(tp id.TopicPartition) (logRange, bool) {
					return logRange{lastStable: 1000, highWatermark: 1000}, tp.Topic == "backlog" && int(tp.Partition)%2 == i
				},
				MovesElsewhere: func(owners []Owner) []Move { return b.brokers[1-i].moves(b.now, owners) }}.sample())
			for _, s := range b.brokers[i].found() {
				reported[s.Partition] = (s.Owner + "?")[0]
				if s.Unowned {
					reported[s.Partition] = '-'
				}
			}
		}
	}
	return string(reported)
}

// Member a moves only in partition 0, and then hangs.
func TestOwnersAreJudgedByAllTheirPartitions(t *testing.T) {
	for protocol, join := range map[string]func(b *backlog, owners string) (move func()){
		"classic":            func(b *backlog, owners string) func() { b.assign(owners, classicMember); return b.fetchFirst },
		"consumer":           func(b *backlog, owners string) func() { b.assign(owners, consumerMember); return b.fetchFirst },
		"ZooKeeper, fetches": func(b *backlog, owners string) func() { b.claim(owners, "0000"); return b.fetchFirst },
		"ZooKeeper, commits": func(b *backlog, owners string) func() { b.claim(owners, "0000"); return b.commitFirst },
	} {
		for name, tc := range map[string]struct{ owners, clients, want string }{
			"backlog":            {"aaaa", "aaaa", "...."},
			"hung neighbor":      {"aabb", "aabb", "..bb"},
			"no owner":           {"aa--", "aa--", "..--"},
			"unreachable broker": {"aaaa", "a-a-", ".a.a"},
		} {
			t.Run(protocol+"/"+name, func(t *testing.T) {
				b := newBacklog(t)
				move := join(b, tc.owners)
				b.connect(tc.clients)
				if got := b.run(5*time.Minute, move); got != tc.want {
					t.Errorf("while a moves: reported %s, want %s", got, tc.want)
				}
				if got := b.run(stalledAfter, func() {}); got != tc.owners {
					t.Errorf("after a hangs: reported %s, want %s", got, tc.owners)
				}
			})
		}
	}
}

// A dead stream blocks the fetcher of its broker. While that fetcher moves, a stream only waits for its turn.
func TestDeadStreamIsReported(t *testing.T) {
	for streams, want := range map[string]string{"0101": ".a.a", "0010": "...."} {
		b := newBacklog(t)
		b.claim("aaaa", streams)
		b.connect("aaaa")
		if got := b.run(5*time.Minute, b.fetchFirst); got != want {
			t.Errorf("streams %s: reported %s, want %s", streams, got, want)
		}
	}
}

func TestNewOwnerAtTheSameOffsetIsNoProgress(t *testing.T) {
	b := newBacklog(t)
	got := b.run(stalledAfter, func() {
		owners := []string{"aaaa", "bbbb"}[b.now/sampleInterval%2]
		b.assign(owners, classicMember)
		b.connect(owners)
	})
	if got != "aaaa" {
		t.Errorf("reported %s, want aaaa", got)
	}
}

func TestBriefLackOfAnOwnerIsNoStall(t *testing.T) {
	b := newBacklog(t)
	b.assign("aaaa", classicMember)
	b.run(abandonedAfter, func() {})
	b.assign("aa--", classicMember)
	if got := b.run(abandonedAfter-sampleInterval, func() {}); got != "...." {
		t.Errorf("before the limit: reported %s", got)
	}
	if got := b.run(0, func() {}); got != "..--" {
		t.Errorf("at the limit: reported %s", got)
	}
}

func TestStreamsMemberOwnsTheInputsOfItsActiveTasks(t *testing.T) {
	g := &state.Group{Streams: &state.StreamsGroup{Topology: &state.Topology{Subtopologies: []state.Subtopology{
		{ID: "0", Sources: []string{"other"}}, {ID: "1", Sources: []string{"in"}, Repartitions: []state.AppTopic{{Name: "keyed"}}}}}}}
	m := &state.Member{Streams: &state.StreamsMember{Assigned: state.Tasks{
		Active: state.TaskSet{{Subtopology: "1", Partition: 2}}, Standby: state.TaskSet{{Subtopology: "0"}}}}}
	held, _ := heldBy(state.New().View(), g, m)
	if want := []id.TopicPartition{{Topic: "in", Partition: 2}, {Topic: "keyed", Partition: 2}}; !slices.Equal(held, want) {
		t.Errorf("it holds %v, want %v", held, want)
	}
}

// All groups use one client ID, so that every fetch can be every group's. Allocated bytes stand for the work.
func TestStallCheckCostIsLinear(t *testing.T) {
	cost := func(groups int) uint64 {
		b := newBacklog(t)
		logReads := 0
		s := scene{Fetches: map[id.TopicPartition][]fetch{}, MovesElsewhere: noMoves, Log: func(tp id.TopicPartition) (logRange, bool) {
			logReads++
			return logRange{lastStable: 5000, highWatermark: 5000}, true
		}}
		for i := range groups {
			b.putGroup(fmt.Sprint("cache-", i), classicMember("rdkafka", 0, 1, 2, 3))
			for _, tp := range appendPartitions(nil, "backlog", 0, 1, 2, 3) {
				s.Fetches[tp] = append(s.Fetches[tp], fetchBy("rdkafka", "h", id.Offset(i)))
			}
		}
		s.View = b.state.View()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		b.brokers[0].check(s.sample())
		b.brokers[0].check(s.sample())
		runtime.ReadMemStats(&after)
		if logReads != 2*5 {
			t.Errorf("%d groups: two samples read 5 logs %d times", groups, logReads)
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	if small, large := cost(100), cost(800); large > 16*small {
		t.Errorf("100 groups cost %d bytes, and 800 cost %d", small, large)
	}
}
