package mirror

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// Kafka may expose a transaction's offsets before the markers of its output, so a sample's group
// offset is used only once the last stable offset has reached that sample's log end. Each step adds
// a sample; want is the group offset in the newest candidate.
func TestInexactOffsetsWaitForOpenTransactions(t *testing.T) {
	h := &history{}
	for _, step := range []struct{ second, offset, stable, end, want int64 }{
		{0, 1, 10, 10, 1},
		{1, 2, 10, 20, 1},
		{2, 3, 15, 30, 1},
		{3, 4, 20, 40, 2},
		{99, 5, 20, 50, 4}, // a hanging transaction is ignored after settleTimeout
		{100, 6, 60, 60, 6},
	} {
		h.add(&sample{began: time.Unix(step.second, 0), stable: source.Watermarks{{}: step.stable}, outputs: source.Watermarks{{}: step.end},
			checkpoint: &statepb.MirrorCheckpoint{Groups: []*statepb.MirrorOffsets{{Items: []*statepb.OffsetItem{{Offset: step.offset}}}}}}, false)
		if c, _ := h.latest(&copyState{}); c.Groups[0].Items[0].Offset != step.want {
			t.Errorf("%+v: %v", step, c)
		}
	}
}

func TestCandidatesStayEvenlySpread(t *testing.T) {
	const samples = 20 * maxCandidates
	h := &history{}
	for i := range int64(samples) {
		h.add(&sample{checkpoint: &statepb.MirrorCheckpoint{TimeMs: i}}, false)
	}
	last := int64(0)
	for _, c := range h.candidates {
		if c.TimeMs-last > 40 {
			t.Errorf("no candidate between %d and %d", last, c.TimeMs)
		}
		last = c.TimeMs
	}
	if len(h.candidates) != maxCandidates || last != samples-1 {
		t.Errorf("%d candidates up to %d", len(h.candidates), last)
	}
}
