package state

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func init() {
	kinds["reset_offsets"] = func(d drawer) *pb.Command {
		item := func() []*pb.OffsetItem {
			return []*pb.OffsetItem{{Topic: "t0", TopicId: topicID(100), Partition: d.n("partition", 0, 3), Offset: int64(d.n("offset", 0, 9))}}
		}
		c := &pb.ResetOffsets{Group: d.name("g", 1), Items: item(), Starts: item(), KafkaSide: d.yes("kafka"), ZookeeperSide: d.yes("zookeeper")}
		if d.yes("evicts") {
			c.Members = d.putGroup().GetPutGroup()
		}
		return &pb.Command{Body: &pb.Command_ResetOffsets{ResetOffsets: c}}
	}
}

func resetItem(partition int32, offset int64) *pb.OffsetItem {
	return &pb.OffsetItem{Topic: "t", TopicId: topicID(1), Partition: partition, Offset: offset}
}

// liveReset moves both sides of group g to an offset in t-0.
func liveReset(offset int64, edits ...func(*pb.ResetOffsets)) *pb.Command {
	c := &pb.ResetOffsets{Group: "g", Items: []*pb.OffsetItem{resetItem(0, offset)}, KafkaSide: true, ZookeeperSide: true, By: "cli@h"}
	for _, edit := range edits {
		edit(c)
	}
	return &pb.Command{Body: &pb.Command_ResetOffsets{ResetOffsets: c}}
}

// resetFixture has the JVM consumers a and b in group g. The first owns t-0, and both partitions are at offset 50.
type resetFixture struct {
	*fixture
	sessions map[string]*pb.Origin
}

func newResetFixture(t *testing.T, sides string) resetFixture {
	f := resetFixture{fixture: newFixture(t)}
	f.broker(1, "n")
	f.ok(mkTopic("t", 1, []int32{1}, []int32{1}, []int32{1}))
	f.ok(setSides(sides))
	f.sessions = f.consumers("g", "g_a", "g_b")
	f.ok(claimAs(f.sessions["g_a"], "0", "g_a-0"))
	for _, partition := range []string{"0", "1"} {
		f.as("g_a", create("/consumers/g/offsets/t/"+partition, "50"))
	}
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "g@10.0.0.0", 50, 0, 1))
	return f
}

func (f resetFixture) as(member string, c *pb.Command) {
	f.t.Helper()
	c.Origin = f.sessions[member]
	f.ok(c)
}

// commitBoth commits a partition to ZooKeeper and to Kafka, as a consumer with dual.commit.enabled does.
func (f resetFixture) commitBoth(member string, partition int32) {
	f.t.Helper()
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "g@10.0.0.0", 60, partition))
	f.as(member, set(offsetZnodePath("g", "t", partition), "60", -1))
}

func (f resetFixture) wantAt(partition int32, zooKeeper, kafka int64) {
	f.t.Helper()
	o, exists := roundTrip(f.t, f.s).View().ZooKeeperOffset("g", "t", partition)
	if !exists || o.Offset != id.Offset(zooKeeper) || f.offset(partition) != kafka {
		f.t.Errorf("t-%d is at %+v in ZooKeeper and at %d in Kafka, want %d and %d", partition, o, f.offset(partition), zooKeeper, kafka)
	}
}

func (f resetFixture) wantEvent(want bool) {
	f.t.Helper()
	fired := slices.ContainsFunc(f.last.Changes, func(c Change) bool { return c.Kind == GenerationShown && c.Path == "/consumers/g/ids" })
	if fired != want {
		f.t.Errorf("the consumers were asked to rebalance: %v, want %v", fired, want)
	}
}

func TestLiveResetIgnoresAConsumersCommitsUntilItClaimsAgain(t *testing.T) {
	for _, sides := range []string{"shared", "separate"} {
		t.Run(sides, func(t *testing.T) {
			f := newResetFixture(t, sides)
			f.ok(liveReset(10))
			f.wantEvent(true)
			f.as("g_a", set("/consumers/g/owners/t/0", "g_a-0", -1)) // a write is no claim
			f.commitBoth("g_a", 0)
			f.commitBoth("g_a", 1)
			f.wantAt(0, 10, 10)
			f.wantAt(1, 60, 60)

			f.as("g_a", del("/consumers/g/owners/t/0", -1))
			f.commitBoth("g_a", 0)
			f.wantAt(0, 10, 10)

			f.ok(claimAs(f.sessions["g_a"], "0", "g_a-0"))
			f.wantEvent(false)
			f.commitBoth("g_a", 0)
			f.wantAt(0, 60, 60)
		})
	}
}

func TestLiveResetDistrustsAClaimThatMayFollowAnEarlierRead(t *testing.T) {
	f := newResetFixture(t, "shared")
	f.ok(liveReset(10))
	f.as("g_a", del("/consumers/g/owners/t/0", -1))
	f.ok(claimAs(f.sessions["g_b"], "0", "g_b-0"))
	f.wantEvent(true)
	f.commitBoth("g_b", 0)
	f.wantAt(0, 10, 10)

	f.as("g_b", del("/consumers/g/owners/t/0", -1))
	f.ok(claimAs(f.sessions["g_b"], "0", "g_b-0"))
	f.wantEvent(false)
	f.commitBoth("g_b", 0)
	f.wantAt(0, 60, 60)
}

func TestLiveResetRestrictsOnlyConsumersThatRanBeforeIt(t *testing.T) {
	f := newResetFixture(t, "shared")
	f.ok(liveReset(10))
	f.ok(set(offsetZnodePath("g", "t", 0), "20", -1)) // a tool
	f.wantAt(0, 20, 20)
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_ZNODE, "job@h", 25, 0))
	f.wantAt(0, 25, 25)
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "", 26, 0)) // the cluster
	f.wantAt(0, 26, 26)

	f.ok(expireSession(f.sessions["g_a"]))
	f.ok(expireSession(f.sessions["g_b"]))
	f.sessions["g_c"] = f.registerAt("10.0.0.0", "g_c", string(jvm("t")))
	f.ok(commit("g", "t", 0, 30))
	f.wantAt(0, 30, 30)
	f.ok(claimAs(f.sessions["g_c"], "0", "g_c-0"))
	f.wantEvent(false)
	if g, _ := f.s.View().Group("g"); g.AwaitsClaim("t", 0) {
		t.Error("the claim of a new consumer has left the mark")
	}
}

func TestLiveResetOfOneSideLeavesTheOther(t *testing.T) {
	f := newResetFixture(t, "separate")
	f.ok(liveReset(10, func(c *pb.ResetOffsets) { c.ZookeeperSide = false }))
	f.wantEvent(false)
	f.wantAt(0, 50, 10)

	f.ok(liveReset(20, func(c *pb.ResetOffsets) { c.KafkaSide = false }))
	f.wantAt(0, 20, 10)
	f.commitBoth("g_a", 0)
	f.wantAt(0, 20, 60)
}

func TestLiveResetStoresStartsOnlyWhereNoOffsetIs(t *testing.T) {
	for _, sides := range []string{"shared", "separate"} {
		f := newResetFixture(t, sides)
		f.ok(liveReset(10, func(c *pb.ResetOffsets) { c.Starts = []*pb.OffsetItem{resetItem(1, 3), resetItem(2, 3)} }))
		f.wantAt(1, 50, 50)
		f.wantAt(2, 3, 3)
	}
}

func TestLiveResetMovesNonMembersForward(t *testing.T) {
	f := newResetFixture(t, "shared")
	f.ok(set(offsetZnodePath("g", "t", 0), "20", -1))
	f.ok(liveReset(70))
	f.wantNonMembersAt(70)
}

func TestLiveResetAppliesCompletelyOrNotAtAll(t *testing.T) {
	foundedAt(t, LiveResetLevel-1).want(pb.Code_LEVEL, liveReset(10))
	f := newResetFixture(t, "shared")
	for _, refused := range []struct {
		code pb.Code
		edit func(*pb.ResetOffsets)
	}{
		{pb.Code_UNKNOWN_GROUP, func(c *pb.ResetOffsets) { c.Group = "other" }},
		{pb.Code_UNKNOWN_TOPIC, func(c *pb.ResetOffsets) { c.Items[0].TopicId = topicID(2) }},
		{pb.Code_UNKNOWN_TOPIC, func(c *pb.ResetOffsets) { c.Items[0].Topic = "other" }},
		{pb.Code_UNKNOWN_TOPIC, func(c *pb.ResetOffsets) { c.Starts = []*pb.OffsetItem{resetItem(3, 0)} }},
		{pb.Code_UNKNOWN_TOPIC, func(c *pb.ResetOffsets) { c.Starts = []*pb.OffsetItem{resetItem(-1, 0)} }},
		{pb.Code_INVALID, func(c *pb.ResetOffsets) { c.Members = &pb.PutGroup{Group: "other"} }},
		{pb.Code_STALE, func(c *pb.ResetOffsets) { c.Members = put("g", 1, 1, pb.GroupState_GROUP_EMPTY).GetPutGroup() }},
	} {
		f.want(refused.code, liveReset(10, refused.edit))
		f.wantEvent(false)
		f.wantAt(0, 50, 50)
	}
}

// evictedFixture has evicted the only member of group g, the static member m, and reset t-0 from 7 to 3.
func evictedFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.broker(1, "n")
	f.ok(mkTopic("t", 1, []int32{1}, []int32{1}))
	f.ok(put("g", 0, 1, pb.GroupState_GROUP_STABLE, "m"))
	f.ok(memberCommit("m", "i-m", 1))
	f.ok(liveReset(3, func(c *pb.ResetOffsets) {
		c.Members = put("g", f.version("g"), 2, pb.GroupState_GROUP_EMPTY).GetPutGroup()
		c.Starts = []*pb.OffsetItem{resetItem(1, 0)}
	}))
	return f
}

func TestEvictedStaticMemberIsRejectedButNotFenced(t *testing.T) {
	f := evictedFixture(t)
	f.want(pb.Code_UNKNOWN_MEMBER, memberCommit("m", "i-m", 1))
	rejoin := put("g", f.version("g"), 3, pb.GroupState_GROUP_STABLE, "m2")
	rejoin.GetPutGroup().Members[0].Instance = "i-m"
	f.ok(rejoin)
	f.want(pb.Code_ILLEGAL_GENERATION, memberCommit("", "i-m", -1))
	if f.offset(0) != 3 {
		t.Errorf("the offset is %d, want 3", f.offset(0))
	}
	f.ok(memberCommit("m2", "i-m", 3))

	f.s.meta.ClockMs += evictionMs
	f.want(pb.Code_FENCED_INSTANCE, memberCommit("m", "i-m", 1))
}

func TestTransactionWithoutAMemberCannotUndoALiveReset(t *testing.T) {
	commitInTransaction := func(f *fixture, partition int32) int64 {
		p := f.start("x")
		f.ok(p.add(0))
		f.ok(p.stage("g", partition, 9))
		f.ok(p.end(true, false))
		return f.offset(partition)
	}
	f := evictedFixture(t)
	if reset, other := commitInTransaction(f, 0), commitInTransaction(f, 1); reset != 3 || other != 9 {
		t.Errorf("after the eviction, the offsets are %d and %d, want 3 and 9", reset, other)
	}
	f.ok(put("g", f.version("g"), 3, pb.GroupState_GROUP_STABLE, "m2"))
	if got := commitInTransaction(f, 0); got != 9 {
		t.Errorf("after the rebalance, the offset is %d, want 9", got)
	}

	f = evictedFixture(t)
	f.s.meta.ClockMs += evictionMs
	if got := commitInTransaction(f, 0); got != 9 {
		t.Errorf("long after the eviction, the offset is %d, want 9", got)
	}
}

func TestEvictedMemberCannotUndoALiveResetWithoutItsID(t *testing.T) {
	f := evictedFixture(t)
	g, _ := roundTrip(t, f.s).View().Group("g")
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, g.eviction.committers[0], 9, 0))
	if got := f.offset(0); got != 3 {
		t.Errorf("after the evicted member's commit, the offset is %d, want 3", got)
	}
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "tool@10.9.9.9", 7, 0))
	if got := f.offset(0); got != 7 {
		t.Errorf("after a tool's commit, the offset is %d, want 7", got)
	}
}
