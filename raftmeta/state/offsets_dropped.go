package state

import "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"

// A consumer's write of an offset znode is dropped if it is late or would undo a live reset. Its result is still a
// success, because an error would crash the consumer or fail its rebalance.

// DroppedWritesLevel is the feature level from which the result of a dropped write has a part with OFFSET_STALE,
// as that of CommitOffsets has for a dropped item. Retained results are replicated state, so they lack it below.
const DroppedWritesLevel = release012Level

// markDropped marks r as the result of a dropped write, in the way of the given feature level.
func markDropped(r *statepb.Result, level uint32) *statepb.Result {
	if !oldLevelLeavesDropsUnmarked(level) {
		r.Parts = []*statepb.Result{{Code: statepb.Code_OFFSET_STALE}}
	}
	return r
}

// IsDroppedWrite reports whether r acknowledges a write of a znode that was not applied. v must be older than
// the write, so that its feature level is not above that of r.
func (v *View) IsDroppedWrite(r *statepb.Result) bool {
	if r.Code != statepb.Code_OK {
		return false
	}
	if len(r.Parts) == 1 && r.Parts[0].Code == statepb.Code_OFFSET_STALE {
		return true
	}
	return oldLevelLeavesDropsUnmarked(v.meta.Level) && r.Text != ""
}
