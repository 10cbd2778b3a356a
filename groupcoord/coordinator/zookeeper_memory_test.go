package coordinator

import (
	"reflect"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The console consumer deletes its group's znodes as it exits, before the empty generation is published.
func TestDeletedZooKeeperGroupLeavesNoState(t *testing.T) {
	for _, level := range []uint32{state.MinServedLevel, state.MaxLevel} {
		p := &zkScript{zkGroup: newZKGroupAt(t, level), raw: map[string]int64{}}
		p.unreadTopic("t", 1)
		p.execAll("session a", "register a", "pass 2s", "claim a of=t/0", "write a of=t/0 offset=1", "pass 2s")
		for _, path := range []string{"/ids/a", "/ids", "/owners/t/0", "/owners/t", "/owners", "/offsets/t/0", "/offsets/t", "/offsets", ""} {
			p.must(&pb.Command{Origin: p.origin("a"), Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g" + path, Version: -1}}})
		}
		p.pass(time.Minute)
		p.wantGone("g")
		plans, groups := len(p.coordinator.mixed.plans), reflect.ValueOf(p.coordinator.zookeeper).Elem().FieldByName("groups").Len()
		if plans+groups > 0 {
			t.Errorf("level %d: %d plans and %d groups remain", level, plans, groups)
		}
	}
}

// Otherwise each stable group would hold its own version of all metadata.
func TestPlanDoesNotRetainItsView(t *testing.T) {
	p := twoMembers(t)
	p.coordinator.mixed.plan("g")
	old := weak.Make(p.coordinator.View)
	p.must(&pb.Command{Body: &pb.Command_Tick{Tick: &pb.Tick{}}})
	if runtime.GC(); old.Value() != nil {
		t.Error("an outdated view is still reachable")
	}
	runtime.KeepAlive(p)
}
