package admin

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestGroupsAbandonedBeforeTheImportHaveNoPartitionSeries(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	im := state.NewImporter(state.ImportHeader{ClusterID: "c", Term: 1, WallMs: now.UnixMilli()})
	for group, age := range map[string]time.Duration{"abandoned": 2 * abandonedAfter, "daily": 20 * time.Hour, "running": time.Second} {
		im.AddOffset(state.GroupOffset{Group: group, Topic: "t", Offset: state.Offset{Origin: state.FromKafka, Mtime: now.Add(-age).UnixMilli()}})
	}
	if selected, omitted := detailedGroups(im.Finish().View(), 100); !slices.Equal(selected, []string{"running", "daily"}) || omitted != 1 {
		t.Errorf("selected %v and omitted %d", selected, omitted)
	}
}
