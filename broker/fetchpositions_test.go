package broker

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition"
)

func TestEmptyFetchIsAtTheEnd(t *testing.T) {
	var f fetchPositions
	for _, step := range []struct {
		name             string
		offset           id.Offset
		limit            int
		records, another string // of this partition, and of another one in the response
		want             id.Offset
	}{
		{name: "gets records", offset: 5, limit: 1, records: "x", want: 5},
		{name: "does not fit in the response", offset: 6, limit: 1, another: "x", want: 6},
		{name: "is throttled", offset: 7, want: 7},
		{name: "has only a marker left", offset: 9, limit: 1, want: 10},
		{name: "stays there while another partition is read", offset: 9, limit: 1, another: "x", want: 10},
		{name: "seeks back", offset: 2, limit: 1, another: "x", want: 2},
		{name: "has read an open transaction", offset: 12, limit: 1, want: 12},
	} {
		f.record([]partition.FetchItem{{Topic: "t", Offset: step.offset, MaxBytes: step.limit}, {Topic: "u"}},
			[]partition.FetchResult{{LastStable: 10, HighWatermark: 12, Records: []byte(step.records)}, {Records: []byte(step.another)}})
		if got := f.offsets[id.TopicPartition{Topic: "t"}].reached; got != step.want {
			t.Errorf("%s: at %d, want %d", step.name, got, step.want)
		}
	}
}
