package controller

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestDeletedTopicsAreBoundedOldestFirst(t *testing.T) {
	f := newFixture(t, 1)
	f.begin(0)
	f.c.MaxMetadataBytes = 20_000
	const deleted = 30
	for n := range deleted {
		f.now += second / 100
		f.apply(&statepb.Command{Body: &statepb.Command_CreateTopic{CreateTopic: &statepb.CreateTopic{
			Name: "t", TopicId: fmt.Appendf(nil, "%16d", n), Assignments: []*statepb.Assignment{{Replicas: []int32{1}}}}}})
		f.apply(&statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "t", DefaultDelayMs: 1e9}}})
	}
	f.run(second, 1)
	kept := f.v.DeletedTopics()
	if len(kept) == 0 || f.v.ClientBytes() > f.c.MaxMetadataBytes/2 || string(kept[0].Topic.ID[:]) != fmt.Sprintf("%16d", deleted-len(kept)) {
		t.Errorf("%d deleted topics of %d bytes are kept, or not the latest", len(kept), f.v.ClientBytes())
	}
}
