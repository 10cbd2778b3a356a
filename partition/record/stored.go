package record

import (
	"encoding/binary"
	"math"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// UpConvert appends one magic 2 batch to dst for each message of a stored or fetched set of magic 0 or 1. A compressed wrapper counts
// as one message. Offsets, gaps, timestamps and codecs are preserved. A batch depends only on its message and on epoch, so replicas
// that convert independently get identical batches. Unlike MessageSet, it accepts whatever Kafka reads from its own log. Errors: as MessageSet.
func (c *Codecs) UpConvert(dst, set []byte, epoch id.LeaderEpoch) ([]byte, error) {
	for len(set) > 0 {
		m, rest, err := nextMessage(set, asStored)
		if err != nil {
			return nil, err
		}
		set = rest
		dst, err = c.appendAsBatch(dst, m, m.codec, epoch)
		if err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// appendAsBatch appends the records of a stored message to dst, as one batch with the given codec.
func (c *Codecs) appendAsBatch(dst []byte, m message, codec Codec, epoch id.LeaderEpoch) (_ []byte, err error) {
	h := PlainHeader()
	h.Codec = codec
	h.TimestampType = m.tsType
	h.AppendTime = m.timestamp
	h.LeaderEpoch = epoch
	records := []Record{{Offset: id.Offset(m.offset), Timestamp: m.timestamp, Key: m.key, Value: m.value}}
	if m.codec != None {
		records, err = c.innerRecords(m)
		if err != nil {
			return nil, err
		}
	}
	return c.Build(dst, h, records)
}

// innerRecords returns the records of a stored wrapper whose checksum has been verified. They are valid
// until c decompresses again. As in Kafka's log:
//   - An inner message may have another magic than its wrapper, whose magic decides how offsets
//     are read. The cleaner of Kafka 0.10.0 wrote such wrappers (KAFKA-4298).
//   - Inner checksums are not verified. Kafka before 0.10 stored them unchecked.
//   - An incomplete message at the end is ignored.
func (c *Codecs) innerRecords(wrapper message) (records []Record, err error) {
	if wrapper.value == nil {
		return nil, invalidf("compressed message has a null value")
	}
	inner, err := c.decompressStored(wrapper.codec, wrapper.magic, wrapper.value)
	if err != nil {
		return nil, err
	}
	for !isIncomplete(inner) {
		var p []byte
		p, inner, err = splitMessage(inner)
		if err != nil {
			return nil, err
		}
		m, err := decodeMessage(p, asStored)
		if err != nil {
			return nil, err
		}
		if m.codec != None {
			return nil, invalidf("%v inside a compressed message", m.codec)
		}
		if wrapper.tsType == LogAppendTime {
			m.timestamp = wrapper.timestamp
		}
		records = append(records, Record{Offset: id.Offset(m.offset), Timestamp: m.timestamp, Key: m.key, Value: m.value})
	}
	if len(records) == 0 {
		return nil, invalidf("compressed message contains no messages")
	}
	// In magic 1 the wrapper has the last record's absolute offset, unless librdkafka has left it at 0.
	if wrapper.magic == 1 && wrapper.offset != 0 {
		shift := id.Offset(wrapper.offset) - records[len(records)-1].Offset
		for i := range records {
			records[i].Offset += shift
		}
	}
	return records, nil
}

// isIncomplete reports whether a set ends before its first message does.
func isIncomplete(set []byte) bool {
	return len(set) < PrefixSize || int(int32(binary.BigEndian.Uint32(set[atLength:]))) > len(set)-PrefixSize
}

// Recompress returns a copy of b with another codec. Everything else is preserved. Errors: as Records.
func (c *Codecs) Recompress(b Batch, codec Codec) (Batch, error) {
	records, err := c.Records(b)
	if err != nil {
		return nil, err
	}
	return c.recompress(b, records.d.p, Compression{Codec: codec}, math.MaxInt32)
}
