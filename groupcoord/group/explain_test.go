package group

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestRoutineReasonIsRecordedFromItsFeatureLevel(t *testing.T) {
	for level, want := range map[uint32]bool{state.GroupFieldsLevel - 1: false, state.GroupFieldsLevel: true} {
		bootstrap := &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: level}}
		entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{{Version: state.CommandVersion, Body: bootstrap}}})
		if err != nil {
			t.Fatal(err)
		}
		v := state.New().Apply(1, 1, entry).View
		groups := NewGroups(&core.Call{View: v}, &core.Config{})
		g := groups.Get("g")
		g.NewEpochFor(Reason{Cause: "legacy", Text: "any wording", Routine: true})
		groups.Explain(g)
		if got := g.Draft.Record.Routine; got != want {
			t.Errorf("level %d: routine is %v", level, got)
		}
	}
}
