package coordinator

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/groupcoord/zookeeper"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A mixed-group plan is expensive, so a group without Kafka-protocol members must not compute one
// per claim.
func TestUnmixedGroupComputesNoPlanPerClaim(t *testing.T) {
	p := newZKGroup(t)
	for i := range 30 {
		p.topic(fmt.Sprintf("t%02d", i), 2)
	}
	for i := range 3 {
		p.add(fmt.Sprintf("g_m%d", i), state.DialectJVM, "~.*").start()
	}
	c := p.coordinator
	plans := map[*plan]bool{}
	p.check = func() {
		if m := c.mixed.plans["g"]; m != nil {
			plans[m] = true
		}
	}
	p.pass(5 * time.Second)
	if row, ok := p.s.View().ZooKeeperGroup("g"); !ok || !row.Complete || len(p.owners()) == 0 {
		t.Fatal("the group has not converged")
	}
	if len(plans) > 3 {
		t.Errorf("60 claims in one generation led to %d plans", len(plans))
	}
}

// Another team may create thousands of topics in a row.
func TestUnrelatedTopicCausesNoPlan(t *testing.T) {
	w := newMixedGroup(t)
	w.topic("t", 4)
	w.add("g_a", state.DialectJVM, "~t.*").start()
	w.consumer("M1", "t").start()
	w.pass(20 * time.Second)
	w.want(t, "shared", "M1 t[2 3]; g_a t[0 1]")
	before := w.coordinator.mixed.plans["g"]
	w.topic("other", 1)
	if w.pass(3 * time.Second); before == nil || w.coordinator.mixed.plans["g"] != before {
		t.Error("a topic that nobody reads, or an idle heartbeat, caused a new plan")
	}
}

// Work grows linearly with the group: registrations are cached, and a change rechecks only the
// requests that wait for it.
func TestWorkGrowsWithTheGroup(t *testing.T) {
	work := func(members int) zookeeper.Work {
		p := newZKGroup(t)
		p.topic("t", 2*members)
		p.hold = true // queue proposals, so that all registrations are in flight together
		for i := range members {
			p.add(fmt.Sprintf("g_m%04d", i), state.DialectJVM, "t:1").start()
		}
		p.release()
		p.pass(5 * time.Second)
		p.member("g_m0000").quit(false)
		p.pass(5 * time.Second)
		row, ok := p.s.View().ZooKeeperGroup("g")
		if !ok || row.Number != 2 || !row.Complete || p.failures != 0 {
			t.Fatalf("%d members: %+v, %d failures", members, row, p.failures)
		}
		return p.coordinator.zookeeper.Cost
	}
	small, large := work(40), work(160)
	t.Logf("%+v, %+v", small, large)
	if large.Parsed > 2*160 { // once as a request and once as a znode
		t.Errorf("%d registrations of 160 members were parsed", large.Parsed)
	}
	if large.Looked > 6*small.Looked {
		t.Errorf("four times the members: %d rechecks, up from %d", large.Looked, small.Looked)
	}
}

// A registration is not charged for its topics' partitions and needs no permission on them, so the
// memory per partition must be tiny.
func TestMemoryPerPartitionIsSmall(t *testing.T) {
	const groups, partitions = 20, 5000
	checkMemory := func(what string, add func(group string)) {
		before := heap()
		for i := range groups {
			add(fmt.Sprint("g", i))
		}
		if each := (heap() - before) / (groups * partitions); each > 8 {
			t.Errorf("%s: %d bytes for each partition of each group", what, each)
		}
	}
	p := newZKGroup(t)
	p.topic("t", partitions)
	checkMemory("unclaimed partitions", func(group string) {
		dir := state.GroupDir(group)
		for _, path := range []string{dir, dir + "/ids"} {
			p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
		}
		p.createEphemeral(dir+"/ids/m", `{"version":1,"subscription":{"t":1},"pattern":"static"}`)
		p.pass(time.Second)
		if row, _ := p.s.View().ZooKeeperGroup(group); row.Generation() == 0 {
			t.Fatal("nothing is published")
		}
	})
	var layouts []predict.Layout
	counts := map[string][]int32{"t": state.AllPartitions(partitions)}
	checkMemory("placeholder layouts", func(group string) {
		members := []predict.Member{{ID: "m", Streams: map[string]int{"t": 1}}}
		placeholders, _ := predict.Range.Only().Placeholders(group, members, counts, map[string]int{"t": 9})
		layouts = append(layouts, predict.LayoutOf(predict.Range.Only(), group, append(members, placeholders...), counts))
	})
	runtime.KeepAlive(layouts)
	runtime.KeepAlive(p)
}

// A wildcard generation lists all topics but is charged only when published. Registrations
// therefore reserve metadata space in advance.
func TestFiltersReserveMetadataSpace(t *testing.T) {
	const limit, groups = 1 << 20, 100
	p := newZKGroup(t)
	p.cfg.MaxMetadata = limit
	p.onReply = func(string, core.Request, kmsg.Response, *pb.Result) {}
	p.failover()
	for i := range 100 {
		p.topic(fmt.Sprintf("%0200d", i), 1)
	}
	for i := range groups {
		group := fmt.Sprint("g", i)
		dir := state.GroupDir(group)
		for _, path := range []string{dir, dir + "/ids"} {
			p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
		}
		m := zkMember{p: p, topics: "~.*", session: p.openSession(6000)}
		p.ask(group, core.Request{Command: &pb.Command{Origin: m.origin(), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir + "/ids/m", Data: []byte(m.registration()), Ephemeral: true}}}})
	}
	p.pass(20 * time.Second)
	if has := p.s.View().ClientBytes(); has < limit || has > limit+limit/2 {
		t.Errorf("the metadata uses %d bytes with a limit of %d", has, limit)
	}
}

// A generation's accounted size covers the coordinator's memory per topic.
func TestFilterMemoryIsAccounted(t *testing.T) {
	const groups, topics = 40, 500
	p := newZKGroup(t)
	for i := range topics {
		p.topic(fmt.Sprint("t", i), 1)
	}
	before, accountedBefore := heap(), p.s.View().ClientBytes()
	for i := range groups {
		dir := state.GroupDir(fmt.Sprint("g", i))
		for _, path := range []string{dir, dir + "/ids"} {
			p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path}}})
		}
		p.createEphemeral(dir+"/ids/m", `{"version":1,"subscription":{".*":1},"pattern":"white_list"}`)
	}
	p.pass(time.Second)
	used, accounted := (heap()-before)/(groups*topics), (p.s.View().ClientBytes()-accountedBefore)/(groups*topics)
	if accounted == 0 || used > 2*accounted {
		t.Errorf("each topic of each group uses %d bytes, but is accounted as %d", used, accounted)
	}
}

func heap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
