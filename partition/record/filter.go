package record

import (
	"encoding/binary"
)

// attrDeleteHorizon marks the base timestamp as the expiry time of the batch's tombstones
// (KIP-534).
const attrDeleteHorizon = 0x40

// DeleteHorizon returns the time in milliseconds from which compaction may remove the batch's
// tombstones and markers, and whether it has been set.
func (b Batch) DeleteHorizon() (int64, bool) {
	return b.BaseTimestamp(), b.attributes()&attrDeleteHorizon != 0
}

// Filter appends b to dst with only those records that keep wants, at their offsets and timestamps. The batch's first
// and last offset, its producer and its sequence numbers stay, even if no record does. horizon, unless 0, becomes its
// delete horizon. Wrong offset deltas are corrected. If nothing changes, the result has the bytes of b.
// Errors: as Records.
func (c *Codecs) Filter(dst []byte, b Batch, horizon int64, keep func(*Record) bool) ([]byte, error) {
	records, err := c.Records(b)
	if err != nil {
		return dst, err
	}
	base := b.BaseTimestamp()
	if horizon != 0 {
		base = horizon
	}
	var body []byte
	var rec Record
	count, largest := 0, NoTimestamp
	for {
		more, err := records.Next(&rec)
		if err != nil {
			return dst, err
		}
		if !more {
			break
		}
		if keep(&rec) {
			body = appendRecord(body, &rec, int64(rec.Offset-b.BaseOffset()), rec.Timestamp-base)
			count, largest = count+1, max(largest, rec.Timestamp)
		}
	}
	if count == 0 {
		return Emptied(dst, b), nil
	}
	unchanged := count == b.Count() && horizon == 0 && !records.renumbered
	if unchanged {
		return append(dst, b...), nil
	}
	codec := b.Codec()
	start := len(dst)
	dst = append(dst, b[:HeaderSize]...)
	if codec == None {
		dst = append(dst, body...)
	} else if dst, err = c.compress(dst, codec, 2, body); err != nil {
		return dst[:start], err
	}
	out := Batch(dst[start:])
	attrs := b.attributes()
	if horizon != 0 {
		attrs |= attrDeleteHorizon
	}
	binary.BigEndian.PutUint32(out[atLength:], uint32(len(out)-PrefixSize))
	binary.BigEndian.PutUint16(out[atAttributes:], attrs)
	binary.BigEndian.PutUint64(out[atBaseTimestamp:], uint64(base))
	if b.TimestampType() == CreateTime {
		binary.BigEndian.PutUint64(out[atMaxTimestamp:], uint64(largest))
	}
	binary.BigEndian.PutUint32(out[atCount:], uint32(count))
	out.seal()
	return dst, nil
}

// Emptied appends b to dst without any record. Its offsets, its producer and its sequence numbers stay.
func Emptied(dst []byte, b Batch) []byte {
	start := len(dst)
	dst = append(dst, b[:HeaderSize]...)
	out := Batch(dst[start:])
	binary.BigEndian.PutUint32(out[atLength:], HeaderSize-PrefixSize)
	binary.BigEndian.PutUint16(out[atAttributes:], b.attributes()&^attrCodec)
	binary.BigEndian.PutUint32(out[atCount:], 0)
	out.seal()
	return dst
}

// Gap appends an empty batch with the offsets, leader epoch and timestamps of b to dst. Unlike the result of
// Emptied, it belongs to no producer and is not a control batch.
func Gap(dst []byte, b Batch) []byte {
	start := len(dst)
	dst = Emptied(dst, b)
	out := Batch(dst[start:])
	binary.BigEndian.PutUint16(out[atAttributes:], 0)
	for i := atProducerID; i < atCount; i++ {
		out[i] = 0xff // -1 for the producer's ID, epoch and sequence
	}
	out.seal()
	return dst
}
