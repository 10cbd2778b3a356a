package mirror

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file decodes the source's fetch responses, and iterates over and compares runs of batches. "Ours" is the
// copy, and "theirs" the source. An entry of a response is a batch, or a message in format v0 or v1.

var codecs = sync.Pool{New: func() any { return record.NewCodecs(record.DefaultMaxUnpacked) }}

// decode returns the complete, valid entries of a fetch response in message format v2. If the very first is incomplete,
// need is its size. An error describes the entry after those returned.
func decode(data []byte) (batches []byte, need int64, err error) {
	const peekSize = record.PrefixSize + 5
	c := codecs.Get().(*record.Codecs)
	defer codecs.Put(c)
	// batches is a prefix of data until the first entry in an old format, and a copy from then on.
	converted := false
	for at := int64(0); at+peekSize <= int64(len(data)); {
		size, magic, err := record.Peek(data[at:])
		if err != nil {
			return batches, 0, err
		}
		if at+size > int64(len(data)) {
			if at == 0 {
				need = size
			}
			break
		}
		entry := data[at : at+size]
		at += size
		if magic < 2 {
			more, err := c.UpConvert(batches, entry, 0)
			if err != nil {
				return batches, 0, err
			}
			batches, converted = more, true
			continue
		}
		b, _, err := record.Next(entry)
		if err == nil {
			err = b.Check()
		}
		switch {
		case err != nil:
			return batches, 0, err
		case converted:
			batches = append(batches, entry...)
		default:
			batches = data[:at:at]
		}
	}
	return batches, need, nil
}

// each iterates over valid batches.
func each(batches []byte) iter.Seq[record.Batch] {
	return func(yield func(record.Batch) bool) {
		for len(batches) > 0 {
			b, rest, err := record.Next(batches)
			if err != nil || !yield(b) {
				return
			}
			batches = rest
		}
	}
}

// scan iterates over the batches of a log that hold the offsets [start, end).
func scan(read reader, start, end id.Offset) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		for at := start; at < end; {
			batches, err := read(at)
			batches = from(batches, at)
			if err != nil || len(batches) == 0 {
				yield(nil, cmp.Or(err, fmt.Errorf("no records at offset %d, below the log end %d", at, end)))
				return
			}
			for b := range each(batches) {
				if b.BaseOffset() >= end || !yield(b, nil) {
					return
				}
				at = b.LastOffset() + 1
			}
		}
	}
}

// eachRecord visits the records of a batch. Each is valid until the next.
func eachRecord(b record.Batch, visit func(*record.Record) error) error {
	c := codecs.Get().(*record.Codecs)
	defer codecs.Put(c)
	all, err := c.Records(b)
	var r record.Record
	for more := true; more && err == nil; {
		more, err = all.Next(&r)
		if more {
			err = visit(&r)
		}
	}
	return err
}

// from drops the batches that end before an offset.
func from(batches []byte, offset id.Offset) []byte {
	for b := range each(batches) {
		if b.LastOffset() >= offset {
			break
		}
		batches = batches[len(b):]
	}
	return batches
}

// counters are the largest values in a run of batches that this cluster must not issue again.
type counters struct {
	leaderEpoch      id.LeaderEpoch
	producerID       int64
	coordinatorEpoch int32
}

// maxProducerID excludes IDs that a client made up. No cluster counts that far, and counting on from there could overflow.
const maxProducerID = 1 << 61

// normalize replaces each missing or decreasing leader epoch with the preceding one, in place, and
// returns the batches' highest counters. last is the epoch of the log's last record.
func normalize(batches []byte, last id.LeaderEpoch) counters {
	c := counters{leaderEpoch: max(last, 0), producerID: -1, coordinatorEpoch: -1}
	for b := range each(batches) {
		c.leaderEpoch = max(c.leaderEpoch, b.LeaderEpoch())
		b.Assign(b.BaseOffset(), c.leaderEpoch)
		if b.ProducerID() < maxProducerID {
			c.producerID = max(c.producerID, b.ProducerID())
		}
		if m, ok := b.Marker(); ok {
			c.coordinatorEpoch = max(c.coordinatorEpoch, m.CoordinatorEpoch)
		}
	}
	return c
}

// placeholder is a batch without records that ends a log at an offset. Through it, replicas reach the offset of an
// empty source partition.
func placeholder(end id.Offset) ([]byte, error) {
	b, err := new(record.Codecs).Build(nil, record.PlainHeader(), []record.Record{{Offset: end - 1, Timestamp: record.NoTimestamp}})
	if err != nil {
		return nil, err
	}
	return record.Emptied(nil, b), nil
}

// compare walks two runs of batches. matched is the end of the last batch of ours that the source provably has, or 0.
// Each cluster compacts on its own, so an offset that only one run holds proves nothing.
func compare(ours, theirs []byte) (matched id.Offset, differs bool) {
	for a := range each(ours) {
		theirs = from(theirs, a.BaseOffset())
		for b := range each(theirs) {
			if b.BaseOffset() > a.LastOffset() {
				break
			}
			common, equal := compareRecords(a, b)
			// The logs also differ if a batch of ours that has records ends inside one of theirs.
			if !equal || b.LastOffset() > a.LastOffset() && a.Count() > 0 {
				return matched, true
			}
			if common {
				matched = a.LastOffset() + 1
			}
		}
	}
	return matched, false
}

// compareRecords reports whether two batches have offsets in common, and whether all records at those are equal.
func compareRecords(a, b record.Batch) (common, equal bool) {
	if a.BaseOffset() == b.BaseOffset() && a.CRC() == b.CRC() {
		return true, true
	}
	ca, cb := codecs.Get().(*record.Codecs), codecs.Get().(*record.Codecs)
	defer codecs.Put(ca)
	defer codecs.Put(cb)
	as, errA := ca.Records(a)
	bs, errB := cb.Records(b)
	x, y := record.Record{Offset: -1}, record.Record{Offset: -1}
	err := cmp.Or(errA, errB)
	for more := true; more && err == nil; {
		if x.Offset >= 0 && x.Offset == y.Offset {
			if x.Timestamp != y.Timestamp || !bytes.Equal(x.Key, y.Key) || !bytes.Equal(x.Value, y.Value) {
				return true, false
			}
			common = true
		}
		if x.Offset <= y.Offset {
			more, err = as.Next(&x)
		} else {
			more, err = bs.Next(&y)
		}
	}
	return common, err == nil
}
