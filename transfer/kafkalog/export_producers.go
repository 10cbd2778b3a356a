package kafkalog

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// openTransactions maps producer IDs to the first offset of their open transaction.
type openTransactions map[int64]id.Offset

type abortedTransaction struct{ first, marker id.Offset }

// update applies the next batch, and returns the transaction that it aborts.
func (o openTransactions) update(b record.Batch) (t abortedTransaction, aborted bool) {
	first, open := o[b.ProducerID()]
	if marker, ok := b.Marker(); ok {
		delete(o, b.ProducerID())
		return abortedTransaction{first, b.LastOffset()}, open && !marker.Commit
	}
	if b.IsTransactional() && !b.IsControl() && !open {
		o[b.ProducerID()] = b.BaseOffset()
	}
	return t, false
}

// stableOffset returns the last stable offset of a log that ends at end.
func (o openTransactions) stableOffset(end id.Offset) id.Offset {
	for _, first := range o {
		end = min(end, first)
	}
	return end
}

// producerEntry is an entry of Kafka's .snapshot file, with its fields in stored order.
type producerEntry struct {
	ID               int64
	Epoch            int16
	LastSequence     int32
	LastOffset       id.Offset
	OffsetDelta      int32
	Timestamp        int64
	CoordinatorEpoch int32
	TransactionStart id.Offset
}

// producerState is the content of a .snapshot file. Without one Kafka reads the whole log at
// startup, and 1.1 then overlooks an open transaction that begins in the segment where the
// producer's previous one ends, which exposes uncommitted records.
type producerState map[int64]producerEntry

func (p producerState) update(b record.Batch) {
	if b.ProducerID() < 0 {
		return
	}
	e, known := p[b.ProducerID()]
	if !known {
		e = producerEntry{ID: b.ProducerID(), CoordinatorEpoch: -1, TransactionStart: -1}
	}
	// A marker has no sequence number. It keeps the producer's last one, unless it changes the epoch.
	if !b.IsControl() {
		e.LastSequence, e.LastOffset, e.OffsetDelta = b.LastSequence(), b.LastOffset(), b.LastOffsetDelta()
	} else if !known || e.Epoch != b.ProducerEpoch() {
		e.LastSequence, e.LastOffset, e.OffsetDelta = record.NoSequence, -1, 0
	}
	if marker, ok := b.Marker(); ok {
		e.CoordinatorEpoch = marker.CoordinatorEpoch
	}
	e.Epoch, e.Timestamp = b.ProducerEpoch(), b.MaxTimestamp()
	p[e.ID] = e
}

// encode returns the file: version 1, the CRC-32C of the rest, the number of entries, and the entries.
func (p producerState) encode(open openTransactions) ([]byte, error) {
	entries := make([]producerEntry, len(p))
	for i, producer := range slices.Sorted(maps.Keys(p)) {
		entries[i] = p[producer]
		if first, ok := open[producer]; ok {
			entries[i].TransactionStart = first
		}
	}
	body, err := binary.Append(binary.BigEndian.AppendUint32(nil, uint32(len(p))), binary.BigEndian, entries)
	header := binary.BigEndian.AppendUint32([]byte{0, 1}, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	return append(header, body...), err
}
