package request

import (
	"bytes"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestParsePlace(t *testing.T) {
	now := time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]struct{ time, in int64 }{ // for offsets 100 to 200, where ListOffsets returns 150
		"earliest": {Earliest, 150}, "latest": {Latest, 150}, "170": {Earliest, 170}, "7": {Earliest, 100}, "1000": {Earliest, 200},
		"2h": {now.Add(-2 * time.Hour).UnixMilli(), 150}, "2026-12-24T11:00:00Z": {now.Add(-time.Hour).UnixMilli(), 150},
	} {
		p, err := ParsePlace(text, now)
		if got := p.In(100, 200, 150); err != nil || p.Time != want.time || got != want.in {
			t.Errorf("%s: %+v, %d, %v, want %+v", text, p, got, err, want)
		}
	}
	for _, wrong := range []string{"", "-1", "-2h", "yesterday"} {
		if p, err := ParsePlace(wrong, now); err == nil {
			t.Errorf("invalid position %q was parsed as %+v", wrong, p)
		}
	}
}

// Keys map to the same partitions as with Kafka's default partitioner.
func TestPartitionOfAKey(t *testing.T) {
	theirs := kgo.StickyKeyPartitioner(nil).ForTopic("t")
	for n := range 50 {
		key := bytes.Repeat([]byte{byte(7 * n), 0xff, byte(n)}, n)[:n]
		if got, want := PartitionOf(key, 101), theirs.Partition(&kgo.Record{Key: key}, 101); n > 0 && int(got) != want {
			t.Errorf("%x: %d, want %d", key, got, want)
		}
	}
}
