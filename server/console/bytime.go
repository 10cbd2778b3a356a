package console

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
)

// listByArrival asks for each partition's first offset that may be as new as ms. It is -1 if all records are older.
func listByArrival(v *visit, of []id.TopicPartition, ms int64) listedPartitions {
	return listOffsets(v, of, 7, func(partition int32) kmsg.ListOffsetsRequestTopicPartition {
		return arrival.Lookup(partition, ms, v.now)
	})
}

// offsetsByTime returns the offsets of listByArrival, and a note for each that is not exact. Partitions whose lookup
// fails are omitted.
//
// A leader that does not know that lookup ignores records without timestamps. Its result is lowered to that of
// ListOffsets v0, which goes by file times.
func offsetsByTime(v *visit, of []id.TopicPartition, ms int64) (offsets map[id.TopicPartition]id.Offset, notes []note) {
	listed := listByArrival(v, of, ms)
	offsets = listed.offsets()
	var ledByOld []id.TopicPartition
	for _, tp := range of {
		if listed[tp] == nil {
			continue
		}
		precision, known := arrival.PrecisionOf(listed[tp])
		if !known {
			ledByOld = append(ledByOld, tp)
		}
		if text := precision.Describe(offsets[tp]); text != "" {
			notes = append(notes, note{Text: fmt.Sprintf("Partition %d: %s.", tp.Partition, text)})
		}
	}
	byFile := listOffsets(v, ledByOld, 0, lookupOf(ms))
	for _, tp := range ledByOld {
		if byFile[tp] == nil {
			delete(offsets, tp)
			continue
		}
		olderBelow := id.Offset(0) // if every segment is newer
		if bases := byFile[tp].OldStyleOffsets; len(bases) > 0 {
			olderBelow = id.Offset(bases[0])
		}
		if offsets[tp] < 0 || olderBelow < offsets[tp] {
			offsets[tp] = olderBelow
			notes = append(notes, note{Text: fmt.Sprintf("Partition %d: its leader is too old to date records without timestamps, "+
				"so the offset is the start of an earlier segment. The command line is more precise.", tp.Partition)})
		}
	}
	return offsets, notes
}
