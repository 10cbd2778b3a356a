package ztree_test

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// publishViews changes member views of group g, and returns the zxid. next may be nil.
func (m *machine) publishViews(next *pb.PublishGeneration, views ...*pb.MemberView) id.ZXID {
	m.t.Helper()
	c := &pb.PublishViews{Group: "g", Next: next, Views: views}
	row, exists := m.s.View().ZooKeeperGroup("g")
	if exists {
		c.Generation = row.Number
		c.Revision = row.Revision
	}
	return id.ZXID(m.must(&pb.Command{Body: &pb.Command_PublishViews{PublishViews: c}}).Zxid)
}

func (c member) memberView() jvmconsumer.MemberView {
	c.m.t.Helper()
	view, ok := c.m.tree().MemberView(c.Observer)
	if !ok {
		c.m.t.Fatal("the member has no view")
	}
	return view
}

func (m *machine) commit(topic string, partition int32, offset int64) {
	m.t.Helper()
	m.must(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{
		Group: "g", Generation: -1,
		Items: []*pb.OffsetItem{{Topic: topic, Partition: partition, Offset: offset, LeaderEpoch: -1, RetentionMs: -1}},
	}}})
}

func TestMemberViewHasOnlyItsMemberAndPartitions(t *testing.T) {
	m := newMachine(t)
	m.create(topicT, twoPartitions)
	m.create("/brokers/topics/u", twoPartitions)
	a, b := m.join("a", wildcardConsumer), m.join("b", wildcardConsumer)
	next := &pb.PublishGeneration{Members: []string{"a", "b"}, Topics: []string{"t", "u", "none"}, AllTopics: true}
	first := m.publishViews(next)
	second := m.publishViews(next)
	assigned := m.publishViews(nil, &pb.MemberView{
		Id: "a", Rebalances: true, Assigned: append(m.partitions("t", 1), m.partitions("u", 0, 1)...),
	})

	m.wantChildren(a.Observer, memberList, "a")
	m.wantData(a.Observer, topicT, `{"version":1,"partitions":{"1":[1]}}`)
	m.wantData(a.Observer, "/brokers/topics/u", twoPartitions)
	m.wantData(b.Observer, topicT, `{"version":1,"partitions":{}}`)
	m.wantChildren(a.Observer, topicT+"/partitions", "0 1")
	if a.memberView().Empty || !b.memberView().Empty || !m.tree().OmitsPartitions(a.Observer) {
		t.Errorf("a has %+v, and b %+v", a.memberView(), b.memberView())
	}
	if got := m.stat(a.Observer, memberList).Pzxid; got != int64(assigned) {
		t.Errorf("the member list changed at %d, want %d", got, assigned)
	}
	for path, want := range map[string]id.ZXID{
		memberList:             assigned,
		"/brokers/topics":      first,
		topicT:                 id.ZXID(m.stat(ztree.Observer{}, topicT).Czxid),
		topicT + "/partitions": second,
		"/brokers/topics/none": second,
	} {
		since, _ := m.tree().GenerationZxid(path, a.Observer)
		if since != want {
			t.Errorf("the last event of %s is at %d, want %d", path, since, want)
		}
	}
}

func TestOnlyPublishedMembersOfACoordinatedGroupHaveAView(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	wantView := func(c member, want bool) {
		t.Helper()
		_, got := m.tree().MemberView(c.Observer)
		if got != want {
			t.Errorf("has a view: %t", got)
		}
	}
	wantView(a, false)
	m.publish(ofTopicT("a"))
	wantView(a, false)
	m.publishViews(ofTopicT("a"))
	wantView(a, true)
	wantView(m.join("late", jvmConsumer), false)
}

// In each case partition 0 is the target of member a, which does not have it yet.
func TestHoldersOfIncomingPartitions(t *testing.T) {
	const owner = "/consumers/g/owners/t/"
	type group struct {
		*machine
		a, b member
	}
	heldByB := func(g group, stalled bool) {
		g.publishViews(nil, &pb.MemberView{Id: "b", Assigned: g.partitions("t", 0), Stalled: stalled})
		g.b.createEphemeral(owner+"0", "b-0")
	}
	for name, c := range map[string]struct {
		arrange func(group)
		want    jvmconsumer.Holders
	}{
		"nobody":          {func(group) {}, jvmconsumer.ActiveConsumer},
		"active consumer": {func(g group) { heldByB(g, false) }, jvmconsumer.ActiveConsumer},
		"slow consumer":   {func(g group) { heldByB(g, true) }, jvmconsumer.SlowConsumer},
		"Kafka member":    {func(g group) { g.addKafkaMember(g.partitions("t", 0)) }, jvmconsumer.KafkaMember},
		"failing consumer": {func(g group) {
			heldByB(g, false)
			report := &pb.ReportRebalance{Group: "g", Member: "b", Progress: uint32(state.RebalanceFailing)}
			g.must(&pb.Command{Origin: g.b.origin, Body: &pb.Command_ReportRebalance{ReportRebalance: report}})
		}, 0},
		"client outside the group": {func(g group) {
			g.publish(ofTopicT("a", "b"))
			g.session().createEphemeral(owner+"0", "other")
			g.publishViews(ofTopicT("a", "b"))
		}, 0},
		"a owns a partition of its view": {func(g group) {
			g.publishViews(nil, &pb.MemberView{Id: "a", Assigned: g.partitions("t", 1)})
			g.a.createEphemeral(owner+"1", "a-0")
		}, jvmconsumer.ActiveConsumer},
		"a owns a partition outside its view": {func(g group) {
			g.a.createEphemeral("/consumers/g/owners/u/0", "a-0")
		}, 0},
		"a owns a partition of a deleted topic": {func(g group) {
			g.a.createEphemeral("/consumers/g/owners/none/0", "a-0")
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			m.create(topicT, twoPartitions)
			m.create("/brokers/topics/u", onePartition)
			g := group{m, m.join("a", jvmConsumer), m.join("b", jvmConsumer)}
			m.publishViews(ofTopicT("a", "b"))
			c.arrange(g)
			m.publishViews(nil, &pb.MemberView{Id: "a", Assigned: m.partitions("t", 1), Target: m.partitions("t", 0, 1)})
			if got := g.a.memberView().Incoming(); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func TestIncomingPartitionsWithoutAnOffset(t *testing.T) {
	for name, c := range map[string]struct {
		offsets map[int32]int64
		lacks   bool
	}{
		"both committed":     {map[int32]int64{1: 0, 2: 5}, false},
		"the first lacks it": {map[int32]int64{2: 5}, true},
		"the last lacks it":  {map[int32]int64{1: 5}, true},
		"negative offset":    {map[int32]int64{1: 5, 2: -1}, true},
	} {
		m := newMachine(t)
		m.create(topicT, `{"version":1,"partitions":{"0":[1],"1":[1],"2":[1]}}`)
		for partition, offset := range c.offsets {
			m.commit("t", partition, offset)
		}
		a := m.join("a", jvmConsumer)
		m.publishViews(ofTopicT("a"), &pb.MemberView{Id: "a", Assigned: m.partitions("t", 0), Target: m.partitions("t", 0, 1, 2)})
		if a.memberView().LacksOffset() != c.lacks {
			t.Errorf("%s: an offset is lacking: %t", name, !c.lacks)
		}
	}
}

// On ZooKeeper, a consumer watches the member list and the data of its topics.
func TestChangesThatWouldHaveNotifiedAMember(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	since := m.tree().Zxid()
	m.publishViews(&pb.PublishGeneration{Members: []string{"a"}, Topics: []string{"t", "new"}})
	wantChanged := func(want bool) {
		t.Helper()
		if a.memberView().GroupChangedSince(since) != want {
			t.Errorf("the group has changed: %t", !want)
		}
		since = m.tree().Zxid()
	}
	wantChanged(false)
	m.create("/brokers/topics/new", onePartition)
	wantChanged(false)
	m.want(pb.Code_OK, update(topicT, twoPartitions))
	wantChanged(true)
	wantChanged(false)
	m.join("b", jvmConsumer)
	wantChanged(true)
}
