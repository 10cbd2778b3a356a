package kafka

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
)

func TestJumpsAfterOutOfRangeFetchesAreReported(t *testing.T) {
	type fetch struct {
		offset id.Offset
		err    error
	}
	refused, moved := partition.ErrOffsetOutOfRange, partition.ErrNotLeader
	for name, tc := range map[string]struct {
		fetches []fetch
		want    string
	}{
		"overtaken while reading": {[]fetch{{5, nil}, {10, refused}, {90, nil}, {95, nil}}, "10-90 true"},
		"starts too low":          {[]fetch{{10, refused}, {90, nil}}, "10-90 false"},
		"seeks too far back":      {[]fetch{{50, nil}, {0, refused}, {90, nil}}, "0-90 false"},
		"refused twice":           {[]fetch{{10, refused}, {40, refused}, {50, moved}, {90, nil}}, "10-90 false"},
		"was past the end":        {[]fetch{{500, refused}, {90, nil}, {600, nil}}, ""},
		"another error":           {[]fetch{{10, moved}, {90, nil}}, ""},
	} {
		var positions fetchPositions
		got := ""
		for _, f := range tc.fetches {
			items := []partition.FetchItem{{Topic: "t", Offset: f.offset, MaxBytes: 1}}
			for _, r := range positions.record(items, []partition.FetchResult{{Err: f.err}}, partition.ReadUncommitted) {
				got += fmt.Sprintf("%d-%d %v", r.From, r.To, r.WasReading)
			}
		}
		if got != tc.want {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}
