package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// UpConvert appends one magic 2 batch to dst for each message of a stored or fetched set of magic 0 or 1. A compressed
// wrapper counts as one message. Offsets, gaps, timestamps and codecs are preserved. A batch depends only on its
// message and on epoch, so replicas that convert independently get identical batches. Unlike MessageSet, it accepts
// whatever Kafka's consumers read without an error.
//
// Errors: as MessageSet. The error is an ErrInvalidRecord or ErrTooLarge exactly if the message's own checksum is
// valid. Such a message was written that way, so neither a disk nor a torn write has damaged it.
func (c *Codecs) UpConvert(dst, set []byte, epoch id.LeaderEpoch) ([]byte, error) {
	return c.upConvert(dst, set, epoch, asConsumed)
}

// UpConvertImported is UpConvert for messages that are part of a log already. It does not look for damage inside a
// wrapper: the import of release 0.8.0 accepted that, and the log's position maps and other replicas have the batches
// that it made.
func (c *Codecs) UpConvertImported(dst, set []byte, epoch id.LeaderEpoch) ([]byte, error) {
	return c.upConvert(dst, set, epoch, asStored)
}

func (c *Codecs) upConvert(dst, set []byte, epoch id.LeaderEpoch, how strictness) ([]byte, error) {
	for len(set) > 0 {
		p, rest, err := splitMessage(set)
		if err == nil {
			err = checkMessageCRC(p)
		}
		if err != nil {
			return nil, err
		}
		set = rest
		m, err := decodeMessage(p)
		if err == nil {
			dst, err = c.appendAsBatch(dst, m, m.codec, epoch, how)
		}
		if err != nil {
			return nil, invalidContent(err)
		}
	}
	return dst, nil
}

// invalidContent classifies the error of a message whose checksum is valid.
func invalidContent(err error) error {
	if errors.Is(err, ErrInvalidRecord) || errors.Is(err, ErrTooLarge) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrInvalidRecord, err)
}

// appendAsBatch appends the records of a stored message to dst, as one batch with the given codec.
func (c *Codecs) appendAsBatch(dst []byte, m message, codec Codec, epoch id.LeaderEpoch, how strictness) (_ []byte, err error) {
	h := PlainHeader()
	h.Codec = codec
	h.TimestampType = m.tsType
	h.AppendTime = m.timestamp
	h.LeaderEpoch = epoch
	records := []Record{{Offset: id.Offset(m.offset), Timestamp: m.timestamp, Key: m.key, Value: m.value}}
	if m.codec != None {
		records, err = c.innerRecords(m, how)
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
//   - Inner checksums may be wrong, because Kafka before 0.10 stored them unchecked. Its consumers verify them.
//   - An incomplete message at the end is ignored.
func (c *Codecs) innerRecords(wrapper message, how strictness) (records []Record, err error) {
	if wrapper.value == nil {
		return nil, invalidf("compressed message has a null value")
	}
	if how == asConsumed && wrapper.codec > LZ4 {
		return nil, fmt.Errorf("%w: %v in magic %d", ErrUnsupportedCompression, wrapper.codec, wrapper.magic)
	}
	inner, err := c.decompressStored(wrapper.codec, wrapper.magic, wrapper.value, how)
	if err != nil {
		return nil, err
	}
	for !isIncomplete(inner) {
		var p []byte
		p, inner, err = splitMessage(inner)
		if err != nil {
			return nil, err
		}
		if how == asConsumed && checkMessageCRC(p) != nil {
			return nil, corruptf("message %d inside the compressed message has a wrong checksum", len(records)+1)
		}
		m, err := decodeMessage(p)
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
