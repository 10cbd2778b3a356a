package state

import (
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The result of a dropped write is that of 0.11.0 below DroppedWritesLevel, and is recognized at every level.
func TestDroppedWritesAreRecognizedAtEveryLevel(t *testing.T) {
	for level, marked := range map[uint32]bool{DroppedWritesLevel - 1: false, DroppedWritesLevel: true} {
		v := &View{}
		v.meta.Level = level
		r := markDropped(&pb.Result{Text: "not applied"}, level)
		if (len(r.Parts) > 0) != marked || !v.IsDroppedWrite(r) {
			t.Errorf("level %d: %v is dropped: %t", level, r, v.IsDroppedWrite(r))
		}
		if v.IsDroppedWrite(&pb.Result{Text: "a remark"}) == marked {
			t.Errorf("level %d: a text alone counts: %t", level, marked)
		}
		if v.IsDroppedWrite(&pb.Result{}) || v.IsDroppedWrite(&pb.Result{Code: pb.Code_NO_NODE, Text: "no such znode"}) {
			t.Errorf("level %d: an applied or refused write counts as dropped", level)
		}
	}
}
