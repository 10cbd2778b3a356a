package partition

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Compaction, repairs and restores leave batches without records, often at the end of a segment, where a read ends too.
// Some clients move only past records that they have received. Given nothing but empty batches, KafkaJS and sarama hang,
// and kafka-go returns to offset 1. A consumer's result therefore starts with an empty batch only if no other batch can
// be returned. To the consumer, the skipped offsets are a gap like any other in a compacted log.
//
// An expired transaction marker can remain as an empty control batch. Java consumers before 2.0.1 (KAFKA-7467) and
// aiokafka fail on that, so no consumer gets one anywhere in its result.

// emptyScanBytes is the size of the reads that look for the end of a run of empty batches.
const emptyScanBytes = 16 << 10

// readItem reads an item's records, without the empty batches that consumers must not get.
// readShare and readFor read below b.end, within b.limit bytes unless b.first allows one larger batch.
func (r reader) readItem(ctx context.Context, req *FetchRequest, item *FetchItem, b readBounds) ([]byte, error) {
	data, err := r.readShare(ctx, req, item, b.end, b.limit, b.share, b.first)
	if err != nil || req.Version < 4 || req.EveryBatch { // down-conversion has dropped them already
		return data, err
	}
	data, err = r.skipEmpty(ctx, req, item, b, data)
	return withoutEmptiedMarkers(data, req.Memory), err
}

// skipEmpty returns data from its first batch with a record. If it has none, it reads on.
func (r reader) skipEmpty(ctx context.Context, req *FetchRequest, item *FetchItem, b readBounds, data []byte) (_ []byte, err error) {
	for err == nil && len(data) > 0 {
		empty, rest := cutEmpty(data)
		if len(rest) > 0 {
			return rest, nil
		}
		after := *item
		after.Offset, err = r.endOfEmpty(ctx, log.LastOffset(empty)+1, b.end)
		if err != nil {
			return nil, err
		}
		data = nil
		if after.Offset < b.end {
			data, err = r.readFor(ctx, req, &after, b.end, b.limit, b.first)
		}
		if err == nil && len(data) == 0 {
			// The last empty batch takes the other clients to the end of the log, or to the batch that did not fit.
			after.Offset--
			return r.readFor(ctx, req, &after, b.end, b.limit, b.first)
		}
	}
	return data, err
}

// withoutEmptiedMarkers leaves the emptied markers out of complete batches, which may be shared and are not
// modified. If no other batch remains, the last marker becomes a plain empty batch, which moves the consumer on.
func withoutEmptiedMarkers(batches []byte, mem Memory) []byte {
	before, last, rest := cutEmptiedMarker(batches)
	out := before
	if len(rest) > 0 {
		out = append(mem.Buffer(len(batches))[:0], before...)
	}
	for len(rest) > 0 {
		before, last, rest = cutEmptiedMarker(rest)
		out = append(out, before...)
	}
	if len(out) == 0 && last != nil {
		return record.Gap(nil, last)
	}
	return out
}

// cutEmptiedMarker splits complete batches around the first emptied marker, which is nil if there is none.
func cutEmptiedMarker(batches []byte) (before []byte, marker record.Batch, after []byte) {
	for rest := batches; len(rest) > 0; rest = after {
		var err error
		marker, after, err = record.Next(rest)
		if err != nil {
			break
		}
		if marker.IsEmptiedMarker() {
			return batches[:len(batches)-len(rest)], marker, after
		}
	}
	return batches, nil, nil
}

// endOfEmpty returns the offset after the empty batches that start at from. It keeps no buffer, so a run of any length
// takes none of the response's memory.
func (r reader) endOfEmpty(ctx context.Context, from, end id.Offset) (id.Offset, error) {
	for from < end && ctx.Err() == nil {
		data, err := r.read(log.Fetch{Offset: from, MaxBytes: emptyScanBytes, UpTo: end})
		empty, _ := cutEmpty(data)
		if len(empty) == 0 {
			return from, err
		}
		from = log.LastOffset(empty) + 1
	}
	return from, context.Cause(ctx)
}

// cutEmpty splits complete batches before the first one that has a record.
func cutEmpty(batches []byte) (empty, rest []byte) {
	rest = batches
	for len(rest) > 0 {
		b, after, err := record.Next(rest)
		if err != nil || b.Count() > 0 {
			break
		}
		rest = after
	}
	return batches[:len(batches)-len(rest)], rest
}
