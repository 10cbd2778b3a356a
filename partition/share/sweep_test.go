package share

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A member that disconnects while it holds records leaves unsaved delivery counts. They stay in
// memory only for groups that still exist.
func TestDeletedGroupsAreDroppedFromMemory(t *testing.T) {
	c := newCluster(t, 1)
	c.write(0, 1)
	m := c.leader(1)
	fetched(t, m, "a", 5)
	m.Release(part0, "a")
	for i := range 500 {
		req := request("a", 5, 0)
		req.Group = fmt.Sprint("short-lived-", i)
		c.must(&statepb.Command{Body: &statepb.Command_PutGroup{PutGroup: &statepb.PutGroup{Group: req.Group, Generation: 1, ProtocolType: "share", Share: true}}})
		if r := m.Fetch(t.Context(), req)[0]; len(r.Acquired) == 0 {
			t.Fatalf("%s acquired nothing: %v", req.Group, r.Err)
		}
		m.Release(Key{req.Group, topic, 0}, "a")
		c.must(&statepb.Command{Body: &statepb.Command_DeleteGroup{DeleteGroup: &statepb.DeleteGroup{Group: req.Group}}})
	}
	if len(m.parts) > 100 {
		t.Errorf("%d share partitions are in memory for one group", len(m.parts))
	}
	if got := fetched(t, m, "b", 5); got != "[{0 4 2}]" {
		t.Errorf("the remaining group acquired %s, want a second delivery", got)
	}
}
