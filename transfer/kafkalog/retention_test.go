package kafkalog

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestPreviewRetention(t *testing.T) {
	const hour = 3_600_000
	now := time.Now()
	for name, c := range map[string]struct {
		magic           int8
		limit           Retention
		emptyIndex      bool
		segments, early int
	}{
		"old timestamps":   {magic: 2, limit: Retention{Ms: hour, Bytes: -1}, segments: 3},
		"one young record": {magic: 1, limit: Retention{Ms: now.UnixMilli() - 1007, Bytes: -1}, segments: 1},
		"by file time":     {magic: 1, limit: Retention{Ms: hour, Bytes: -1, ByFile: true}, segments: 1},
		"no timestamps":    {magic: 0, limit: Retention{Ms: hour, Bytes: -1}, segments: 1},
		"unlimited":        {magic: 2, limit: Retention{Ms: -1, Bytes: -1}},
		"by size":          {magic: 2, limit: Retention{Ms: -1, Bytes: 1000}, segments: 2},
		"empty time index": {magic: 1, limit: Retention{Ms: hour, Bytes: -1}, emptyIndex: true, segments: 3, early: 1},
	} {
		k := newBroker(t, c.magic)
		for range 3 {
			k.roll()
			k.produce(2)
		}
		check(t, os.Chtimes(k.path(k.segments[0]), now, now.Add(-2*time.Hour)))
		if c.emptyIndex {
			check(t, os.WriteFile(filepath.Join(k.dir(), segmentName(4, ".timeindex")), nil, 0o640))
		}
		expired := map[string]Expired{}
		check(t, PreviewRetention(t.Context(), k.Dir, map[id.TopicPartition]Retention{events: c.limit}, now, expired))
		if want := (Expired{c.segments, int64(c.segments * len(k.active().bytes())), c.early}); expired["events"] != want {
			t.Errorf("%s: got %+v, want %+v", name, expired, want)
		}
	}
}

func TestRetentionCountsKafkasSizes(t *testing.T) {
	for _, linkOld := range []bool{false, true} {
		k := newOldBroker(t, 0, record.None)
		k.LinkOld = linkOld
		k.prepare()
		k.produce(10)
		summary, _ := k.finish()
		l := openLog(t, k.imported())
		segments, err := l.Segments()
		check(t, err)
		check(t, log.DiscountConversion(l, segments)) // the import has left no file that would count as well
		var inKafka, stored int64
		for _, s := range segments[len(k.segments):] {
			stored += s.Size
		}
		for i, s := range slices.Backward(k.segments) {
			inKafka += int64(len(s.bytes()))
			stored += segments[i].Size
			if got := stored - log.StoredGrowth(l, summary.Growth, s.base); got != inKafka {
				t.Errorf("LinkOld %t: the segments from %d on count as %d bytes, want %d", linkOld, s.base, got, inKafka)
			}
		}
		if got := int64(len(excerpts(t, l))) - summary.Growth.From(0); got != inKafka {
			t.Errorf("LinkOld %t: a new replica counts as %d bytes, want %d", linkOld, got, inKafka)
		}
		if summary.GrowthBytes != l.Size()-summary.SourceBytes {
			t.Errorf("LinkOld %t: %d bytes are stored: %+v", linkOld, l.Size(), summary)
		}
	}
}
