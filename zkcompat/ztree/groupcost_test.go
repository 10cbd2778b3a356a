package ztree_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// allocatedBy returns the fewest bytes that one of several calls of f allocates.
func allocatedBy(f func(call int)) uint64 {
	var costs []uint64
	for call := range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f(call)
		runtime.ReadMemStats(&after)
		costs = append(costs, after.TotalAlloc-before.TotalAlloc)
	}
	return slices.Min(costs)
}

// withMembers returns the last member of a generation of n.
func withMembers(t *testing.T, n int) (m *machine, last member) {
	m = withTopic(t)
	var names []string
	for i := range n {
		names = append(names, fmt.Sprintf("m%04d", i))
		last = m.join(names[i], jvmConsumer)
	}
	m.publish(&pb.PublishGeneration{Members: names, Topics: []string{"t"}, AllTopics: true})
	return m, last
}

func TestClaimDoesNotVisitOtherMembers(t *testing.T) {
	costOfClaim := func(members int) uint64 {
		_, c := withMembers(t, members)
		return allocatedBy(func(call int) { c.createEphemeral(fmt.Sprint("/consumers/g/owners/t/", call), "m-0") })
	}
	if small, large := costOfClaim(1000), costOfClaim(2000); large > small+16<<10 {
		t.Errorf("a claim allocates %d bytes in a group of 1,000, and %d in one of 2,000", small, large)
	}
}

func TestClaimHasTheDialectOfItsSessionsRegistration(t *testing.T) {
	m := withTopic(t)
	m.join("a", jvmConsumer)
	c := m.join("c", kafkaNodeConsumer)
	c.createEphemeral(memberList+"/b/nested", jvmConsumer)
	c.createEphemeral(memberList+"/d", jvmConsumer)
	for name, claimant := range map[string]struct {
		member
		want state.Dialect
	}{"0": {c, state.DialectKafkaNode}, "1": {m.session(), state.DialectUnknown}} {
		claimant.createEphemeral("/consumers/g/owners/t/"+name, "x-0")
		if z, _ := m.s.View().Owner("g", "t", name); z.Dialect != claimant.want {
			t.Errorf("claim %s has the dialect %v, want %v", name, z.Dialect, claimant.want)
		}
	}
}

func TestGroupsOfASessionAreFoundBeyondItsClaims(t *testing.T) {
	m := withTopic(t)
	c := m.session()
	for _, path := range []string{"f/owners/t/0", "g/ids/a", "g/owners/t/0", "g/owners/t/1", "g0/ids/a", "h/ids/a", "h/owners/t/0"} {
		c.createEphemeral("/consumers/"+path, jvmConsumer)
	}
	m.session().createEphemeral("/consumers/i/ids/a", jvmConsumer)
	got := slices.Collect(func(yield func(string) bool) { m.s.View().GroupsOf(c.Session, yield) })
	if want := []string{"g", "g0", "h"}; !slices.Equal(got, want) {
		t.Errorf("got the groups %v, want %v", got, want)
	}
}

// A publication checks each member's watch, so the check must not list the members.
func TestPzxidIsThatOfTheStatWithoutAListing(t *testing.T) {
	m, c := withMembers(t, 300)
	m.join("late", jvmConsumer)
	v := m.tree()
	for _, path := range []string{memberList, memberList + "/m0000", memberList + "/late", "/brokers/topics", topicT, "/missing"} {
		for _, o := range []ztree.Observer{c.Observer, {}} {
			n, exists := v.Node(path, o)
			if got, ok := v.Pzxid(path, o); got != n.Stat.Pzxid || ok != exists {
				t.Errorf("%s for %+v: got %d, %t, want %d, %t", path, o, got, ok, n.Stat.Pzxid, exists)
			}
		}
	}
	if bytes := allocatedBy(func(int) { v.Pzxid(memberList, c.Observer) }); bytes > 1000 {
		t.Errorf("the member list's Pzxid allocates %d bytes", bytes)
	}
}

func TestOnlyAMembersOwnPublicationsCountAsRepublished(t *testing.T) {
	m := withTopic(t)
	a := m.join("a", jvmConsumer)
	m.join("b", jvmConsumer)
	publishViews := func(next *pb.PublishGeneration, views ...*pb.MemberView) {
		row, _ := m.s.View().ZooKeeperGroup("g")
		m.must(&pb.Command{Body: &pb.Command_PublishViews{PublishViews: &pb.PublishViews{
			Group: "g", Generation: row.Number, Revision: row.Revision, Next: next, Views: views}}})
	}
	for i, step := range []struct {
		change func()
		want   bool
	}{
		{func() { m.publish(ofTopicT("a", "b")) }, true},
		{func() { a.createEphemeral("/consumers/g/owners/u/0", "a-0") }, false},
		{func() { publishViews(ofTopicT("a", "b")) }, true},
		{func() { publishViews(nil, &pb.MemberView{Id: "b", Assigned: m.partitions("t", 0)}) }, false},
		{func() { publishViews(nil, &pb.MemberView{Id: "a", Assigned: m.partitions("t", 1)}) }, true},
	} {
		republished := m.tree().Republished(a.Observer)
		step.change()
		if got := republished(m.tree()); got != step.want {
			t.Errorf("step %d: got %t, want %t", i, got, step.want)
		}
	}
}
