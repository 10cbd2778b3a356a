package kafka

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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
			[]partition.FetchResult{{LastStable: 10, HighWatermark: 12, Records: []byte(step.records)}, {Records: []byte(step.another)}}, partition.ReadUncommitted)
		if got := f.offsets[id.TopicPartition{Topic: "t"}].offset(); got != step.want {
			t.Errorf("%s: at %d, want %d", step.name, got, step.want)
		}
	}
}

func TestRepeatedFetchesAreCounted(t *testing.T) {
	var f fetchPositions
	partial := "offset..\x00\x00\x00\x58" // of an entry of 100 bytes
	for _, step := range []struct {
		name    string
		offset  id.Offset
		records string
		want    repeatedFetch
	}{
		{"waits at the end", 5, "", repeatedFetch{}},
		{"gets a new record", 5, "x", repeatedFetch{}},
		{"advances", 6, partial, repeatedFetch{}},
		{"asks again", 6, partial, repeatedFetch{offset: 6, count: 1, maxBytes: 12, batchBytes: 100, truncated: true}},
		{"seeks back", 5, "x", repeatedFetch{offset: 5, count: 1, maxBytes: 12}},
		{"prefetches", 6, "x", repeatedFetch{offset: 5, count: 1, maxBytes: 12}},
		{"seeks back again", 5, "x", repeatedFetch{offset: 5, count: 2, maxBytes: 12}},
	} {
		f.record([]partition.FetchItem{{Topic: "t", Offset: step.offset, MaxBytes: 12}},
			[]partition.FetchResult{{Records: []byte(step.records)}}, partition.ReadUncommitted)
		if got := f.repeats[id.TopicPartition{Topic: "t"}]; got != step.want {
			t.Errorf("%s: %+v, want %+v", step.name, got, step.want)
		}
	}
}

func TestLowestFetchedOffsetIsKept(t *testing.T) {
	var f fetchPositions
	for _, step := range []struct {
		offset  id.Offset
		records string
		want    id.Offset
	}{{5, "", 5}, {5, "x", 5}, {6, "", 5}, {2, "x", 2}, {6, "", 2}} {
		f.record([]partition.FetchItem{{Topic: "t", Offset: step.offset, MaxBytes: 12}},
			[]partition.FetchResult{{Records: []byte(step.records)}}, partition.ReadUncommitted)
		if got := f.offsets[id.TopicPartition{Topic: "t"}].lowest; got != step.want {
			t.Errorf("after a fetch at %d: %d, want %d", step.offset, got, step.want)
		}
	}
}
