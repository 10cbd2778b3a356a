package kafkalog

import (
	"encoding/binary"
	"os"
	"testing"
)

func TestSalvageLosesOnlyTheBatchWithAWrongLength(t *testing.T) {
	for name, corrupt := range map[string]func([]entry){
		"length that also covers the next batch": func(entries []entry) {
			length := entries[1].data[8:]
			binary.BigEndian.PutUint32(length, binary.BigEndian.Uint32(length)+uint32(len(entries[2].data)))
			entries[1].records = nil
		},
		"file that ends inside a header": func(entries []entry) {
			entries[3].data = entries[3].data[:20]
			entries[3].records = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			k := newBroker(t, 2)
			k.produce(4)
			k.roll()
			k.produce(1)
			s := k.segments[0]
			corrupt(s.entries)
			check(t, os.WriteFile(k.path(s), s.bytes(), 0o640))
			k.Corrupt = []string{SegmentKey(k.path(s))}
			_, stats := k.finish()
			sameRecords(t, readLog(t, openLog(t, k.imported())), k.records())
			if stats.ExcludedOffsets != 2 {
				t.Errorf("%d offsets are reported as excluded, want 2", stats.ExcludedOffsets)
			}
		})
	}
}
