package log

import (
	"maps"
	"slices"
	"testing"
)

func TestTrimSparesRunningProducersAndOpenTransactions(t *testing.T) {
	ps := producers{
		1: {lastSeen: 1, open: &openTransaction{}},
		2: {lastSeen: 99, batches: make([]producerBatch, 5)},
		3: {lastSeen: 100, batches: make([]producerBatch, 2)},
		4: {lastSeen: 200, batches: []producerBatch{{last: 9}}},
		5: {lastSeen: 200, batches: []producerBatch{{last: 8}}},
	}
	for _, step := range []struct {
		keep int
		want []int64
	}{{9, []int64{1, 2, 3, 4, 5}}, {4, []int64{1, 3, 4, 5}}, {3, []int64{1, 3, 4}}, {0, []int64{1, 3}}} {
		ps = ps.trim(step.keep, 100)
		if got := slices.Sorted(maps.Keys(ps)); !slices.Equal(got, step.want) {
			t.Errorf("trimmed to %d: %v, want %v", step.keep, got, step.want)
		}
	}
}
