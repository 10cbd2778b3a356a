package state

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// mixedFixture creates group g with ZooKeeper-based consumers a (owning t-0) and b, and the KIP-848
// member m (owning t-1).
func mixedFixture(t *testing.T) (*fixture, map[string]*pb.Origin) {
	f := newFixture(t)
	f.broker(1, "n")
	var as []*pb.Assignment
	for range 4 {
		as = append(as, &pb.Assignment{Replicas: []int32{1}})
	}
	f.ok(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "t", TopicId: topicID(1), Assignments: as}}})
	sessions := f.consumers("g", "a", "b")
	f.ok(claimAs(sessions["a"], "0", "a-0"))
	f.ok(f.give("m", 1))
	return f, sessions
}

// give builds a command that assigns partitions of t to a member in epoch 3.
func (f *fixture) give(member string, partitions ...int32) *pb.Command {
	g, _ := f.s.View().Group("g")
	return &pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "g", GroupVersion: g.Version, Generation: 3, State: pb.GroupState_GROUP_STABLE,
		ProtocolType: "consumer", Protocol: "uniform", Consumer: true, Delta: g.Consumer, Members: []*pb.GroupMember{{Id: member, Client: "c", Host: "h", SessionMs: 45_000, RebalanceMs: 60_000,
			Consumer: &pb.ConsumerMember{Epoch: 3, Previous: 3, Topics: []string{"t"},
				Assigned: []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: partitions, Epochs: make([]int32, len(partitions))}}}}}}}}
}

func commitOf(member string, epoch int32, from pb.OffsetOrigin, by string, offset int64, partitions ...int32) *pb.Command {
	c := &pb.CommitOffsets{Group: "g", Member: member, Generation: epoch, From: from, By: by}
	for _, p := range partitions {
		c.Items = append(c.Items, &pb.OffsetItem{Topic: "t", Partition: p, Offset: offset, LeaderEpoch: -1, RetentionMs: -1})
	}
	return &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: c}}
}

func (f *fixture) offset(p int32) int64 {
	o, ok := f.s.View().Offset("g", "t", p)
	if !ok {
		return -1
	}
	return int64(o.Offset)
}

// codes returns the result code of each item. A rejection of the command applies to all.
func codes(r *pb.Result, n int) []pb.Code {
	out := make([]pb.Code, n)
	for i := range out {
		out[i] = r.Code
		if r.Code == pb.Code_OK && r.Parts != nil {
			out[i] = r.Parts[i].Code
		}
	}
	return out
}

// The state enforces exclusive ownership, whatever the coordinator proposes.
func TestPartitionHasOneOwnerAcrossProtocols(t *testing.T) {
	f, sessions := mixedFixture(t)
	f.s.meta.Level = Release02Level // the last with reservations
	// holders checks the owners of t-0 to t-3. "-" is none, and "(b)" a reservation for b.
	holders := func(want string) {
		t.Helper()
		got := ""
		for n := range int32(4) {
			switch h := f.s.View().Holding("g", "t", n); {
			case h.Member != nil:
				got += " " + h.Member.ID
			case h.Owner != nil:
				got += " " + h.Consumer
			case h.Reserved != nil:
				got += " (" + h.Reserved.Member + ")"
			default:
				got += " -"
			}
		}
		if got != " "+want {
			t.Errorf("holders are%s, want %s", got, want)
		}
	}
	holders("a m - -")
	f.want(pb.Code_NODE_EXISTS, claimAs(sessions["b"], "1", "b-0")) // m has it
	f.want(pb.Code_STALE, f.give("m", 0, 1))                        // a has it
	f.want(pb.Code_STALE, f.give("n", 0))
	f.ok(claimAs(sessions["b"], "2", "b-0"))
	f.want(pb.Code_STALE, f.give("m", 1, 2))
	f.ok(f.give("m", 1, 3))
	f.ok(expireSession(sessions["b"]))
	holders("a m (b) m")
	f.want(pb.Code_STALE, f.give("m", 1, 2, 3)) // it is reserved for b
	f.ok(&pb.Command{Body: &pb.Command_ReleaseOwners{ReleaseOwners: &pb.ReleaseOwners{Group: "g", Session: sessions["b"].Session, Owned: []*pb.OwnedPartition{{Topic: "t", Partition: 2}}}}})
	f.ok(f.give("m", 2, 3))
	f.ok(claimAs(sessions["a"], "1", "a-0")) // m gave it up
	holders("a a m m")

	// A member still owns partitions that are pending revocation.
	c := f.give("m", 3)
	c.GetPutGroup().Members[0].Consumer.Revoking = []*pb.TopicPartitions{{TopicId: topicID(1), Partitions: []int32{2}}}
	f.ok(c)
	holders("a a m m")
	f.want(pb.Code_NODE_EXISTS, claimAs(sessions["a"], "2", "a-0"))
	f.ok(f.give("m", 3))
	f.ok(claimAs(sessions["a"], "2", "a-0"))
}

// Each item of a commit is validated by the protocol of its partition's owner.
func TestCommitsOfAMixedGroup(t *testing.T) {
	const kafka, znode = pb.OffsetOrigin_ORIGIN_KAFKA, pb.OffsetOrigin_ORIGIN_ZNODE
	f, sessions := mixedFixture(t)
	f.ok(commitOf("m", 3, kafka, "c@h", 10, 1))
	sessions["n"] = f.registerAt("10.0.0.0", "n", kafkaNodeRegistration) // the library that sends OffsetCommit v0
	for _, c := range []struct {
		name   string
		commit *pb.Command
		want   []pb.Code
	}{
		// t-0 belongs to the ZooKeeper-based consumer, t-1 to the KIP-848 member, and t-2 to neither.
		{"ZooKeeper-based consumer", commitOf("", -1, kafka, "g@10.0.0.0", 20, 0, 1, 2), []pb.Code{pb.Code_OK, pb.Code_UNKNOWN_MEMBER, pb.Code_OK}},
		{"ZooKeeper-based consumer, OffsetCommit v0", commitOf("", -1, znode, "g@10.0.0.0", 21, 0, 1, 2), []pb.Code{pb.Code_OK, pb.Code_OFFSET_STALE, pb.Code_OK}},
		{"KIP-848 member", commitOf("m", 3, kafka, "c@h", 30, 0, 1, 2), []pb.Code{pb.Code_STALE_EPOCH, pb.Code_OK, pb.Code_OK}},
		{"stale member epoch", commitOf("m", 2, kafka, "c@h", 31, 2), []pb.Code{pb.Code_STALE_EPOCH}},
		{"unknown member", commitOf("x", 3, kafka, "c@h", 32, 1), []pb.Code{pb.Code_UNKNOWN_MEMBER}},
	} {
		got := codes(f.do(c.commit)[0], len(c.want))
		for i := range c.want {
			if got[i] != c.want[i] {
				t.Errorf("%s: %v, want %v", c.name, got, c.want)
				break
			}
		}
	}
	if f.offset(0) != 21 || f.offset(1) != 30 || f.offset(2) != 30 {
		t.Errorf("offsets %d %d %d", f.offset(0), f.offset(1), f.offset(2))
	}

	// A former owner's znode write is acknowledged but ignored. A tool's write always applies.
	set := func(o *pb.Origin, p, data string) *pb.Command {
		return &pb.Command{Origin: o, Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/offsets/t/" + p, Data: []byte(data), Version: -1}}}
	}
	if r := f.ok(set(sessions["a"], "1", "5")); !f.s.View().IsDroppedWrite(r) {
		t.Errorf("a zombie's write has the result %v", r)
	}
	if f.offset(1) != 30 {
		t.Errorf("a zombie set the offset to %d", f.offset(1))
	}
	f.ok(set(sessions["a"], "0", "22"))
	if f.offset(0) != 22 {
		t.Errorf("the owner's write is not applied: %d", f.offset(0))
	}
	tool := f.ok(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16)}}})
	f.ok(set(&pb.Origin{Session: tool.Value, AttachEpoch: tool.Epoch}, "1", "7"))
	if f.offset(1) != 7 {
		t.Errorf("a tool's write is not applied: %d", f.offset(1))
	}

	// After the last ZooKeeper-based consumer leaves, only members may commit.
	for _, o := range sessions {
		f.ok(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: o.Session, AttachEpoch: o.AttachEpoch}}})
	}
	f.want(pb.Code_UNKNOWN_MEMBER, commitOf("", -1, kafka, "g@10.0.0.0", 40, 2))
}

// A refusal is recorded in the rebalance history, and changes nothing else.
func TestRefusalIsExplained(t *testing.T) {
	f, _ := mixedFixture(t)
	before, _ := f.s.View().Group("g")
	f.ok(&pb.Command{Body: &pb.Command_ExplainRefusal{ExplainRefusal: &pb.ExplainRefusal{Group: "g", Rebalance: &pb.Rebalance{Generation: 3, Cause: "refused", Text: "why"}}}})
	after, _ := f.s.View().Group("g")
	r := after.Rebalances[len(after.Rebalances)-1]
	if after.Version != before.Version || len(after.Rebalances) != len(before.Rebalances)+1 || r.Cause != "refused" || r.Text != "why" || r.WallMs == 0 {
		t.Errorf("%+v after %+v", after, before)
	}
	f.want(pb.Code_UNKNOWN_GROUP, &pb.Command{Body: &pb.Command_ExplainRefusal{ExplainRefusal: &pb.ExplainRefusal{Group: "none", Rebalance: &pb.Rebalance{}}}})
}

// A generation's record lists ZooKeeper-based consumers, but not the placeholders for other
// members.
func TestRebalanceHistoryOmitsPlaceholders(t *testing.T) {
	f, _ := mixedFixture(t)
	publish := func(n int32, members []string, placeholders ...string) {
		c := &pb.PublishGeneration{Group: "g", Generation: n, Members: members, Topics: []string{"t"}, Rebalance: &pb.Rebalance{Cause: "members"}}
		for _, id := range placeholders {
			c.Placeholders = append(c.Placeholders, &pb.Placeholder{Id: id, Topics: []string{"t"}})
		}
		f.ok(&pb.Command{Body: &pb.Command_PublishGeneration{PublishGeneration: c}})
	}
	publish(1, []string{"a", "b"})
	publish(2, []string{"b"}, "g_~barnabas-000", "g_~barnabas-001")
	publish(3, []string{"a", "b"}, "g_~barnabas-001")
	defer func() { // the usual history limit applies
		for n := int32(4); n < MaxRebalances+10; n++ {
			publish(n, []string{"a"})
		}
		if g, _ := f.s.View().Group("g"); len(g.Rebalances) != MaxRebalances {
			t.Errorf("%d rebalance records are kept, want %d", len(g.Rebalances), MaxRebalances)
		}
	}()
	g, _ := f.s.View().Group("g")
	for i, want := range []string{"2 -> 1 [] [a]", "1 -> 2 [a] []"} {
		r := g.Rebalances[len(g.Rebalances)-2+i]
		if got := fmt.Sprint(r.Before, " -> ", r.After, " ", r.Joined, " ", r.Left); got != want {
			t.Errorf("generation %d: %s, want %s", r.Generation, got, want)
		}
	}
}

// Results are stored in snapshots, so they must be small and encodable for any znode data.
func TestRefusalsQuoteAnyData(t *testing.T) {
	const kafka = pb.OffsetOrigin_ORIGIN_KAFKA
	for _, data := range []string{"\xff", strings.Repeat("x", 100_000), strings.Repeat("€", 10_000)} {
		f, sessions := mixedFixture(t)
		f.ok(claimAs(sessions["a"], "2", data))
		f.ok(commitOf("", -1, kafka, "g@10.0.0.0", 1, 2))
		for what, c := range map[string]*pb.Command{
			"a late commit":     commitOf("", -1, kafka, "g@10.0.0.1", 2, 2, 2, 2),
			"a member's commit": commitOf("m", 3, kafka, "c@h", 2, 2, 2, 2),
			"an assignment":     f.give("m", 2),
			"an offset":         {Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/offsets/t/2", Data: []byte(data), Version: -1}}},
		} {
			r := f.do(c)[0]
			if b, err := proto.Marshal(r); err != nil || len(b) > 3000 || codes(r, 1)[0] == pb.Code_OK {
				t.Errorf("%s, of %.3q: %v in %d bytes, %v", what, data, codes(r, 1), len(b), err)
			}
		}
	}
}
