package record

import (
	"encoding/binary"
	"math"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// BatchHeader holds the header fields that Build cannot derive from the records.
type BatchHeader struct {
	Codec         Codec
	TimestampType TimestampType
	AppendTime    int64 // with LogAppendTime: the timestamp of all records
	LeaderEpoch   id.LeaderEpoch
	ProducerID    int64 // NoProducer, with -1 in the next two, unless idempotent
	ProducerEpoch int16
	BaseSequence  int32
	Transactional bool
	Control       bool
	Level         int // as Compression.Level
}

// PlainHeader is the header of a batch without producer id, uncompressed, with the records' own timestamps.
func PlainHeader() BatchHeader {
	return BatchHeader{LeaderEpoch: -1, ProducerID: NoProducer, ProducerEpoch: -1, BaseSequence: NoSequence}
}

// Build appends one magic 2 batch to dst and returns it. Records must have rising offsets; the first is the batch's
// base. It needs at least one. Errors: ErrTooLarge when the batch would pass 2 GiB, ErrInvalidRecord for offsets that
// do not rise.
func (c *Codecs) Build(dst []byte, h BatchHeader, records []Record) ([]byte, error) {
	if len(records) == 0 {
		return nil, invalidf("a batch must contain at least one record")
	}
	w := c.beginBatch(dst, h)
	for i := range records {
		if err := w.add(&records[i]); err != nil {
			return nil, err
		}
	}
	return w.finish()
}

// batchWriter encodes one batch, record by record. Until it has finished, its codecs may decompress but
// not compress.
type batchWriter struct {
	c     *Codecs
	h     BatchHeader
	dst   []byte // ends with the room for the header
	body  []byte // the uncompressed records; without a codec it continues dst
	count int

	base, last    id.Offset
	baseTS, maxTS int64
}

func (c *Codecs) beginBatch(dst []byte, h BatchHeader) batchWriter {
	dst = append(dst, make([]byte, HeaderSize)...)
	body := dst
	if h.Codec != None {
		body = c.scratch[:0]
	}
	return batchWriter{c: c, h: h, dst: dst, body: body}
}

// add copies rec into the batch.
func (w *batchWriter) add(rec *Record) error {
	if w.count == 0 {
		w.base, w.last, w.baseTS, w.maxTS = rec.Offset, rec.Offset-1, rec.Timestamp, rec.Timestamp
	}
	if rec.Offset <= w.last || rec.Offset-w.base > math.MaxInt32 {
		return invalidf("offset %d after %d in one batch", rec.Offset, w.last)
	}
	w.count++
	w.last, w.maxTS = rec.Offset, max(w.maxTS, rec.Timestamp)
	w.body = appendRecord(w.body, rec, int64(rec.Offset-w.base), rec.Timestamp-w.baseTS)
	if len(w.body) > math.MaxInt32-HeaderSize {
		return tooLarge(len(w.body), math.MaxInt32)
	}
	return nil
}

// encoded returns the uncompressed records. They are valid until the next use of the codecs after finish.
func (w *batchWriter) encoded() []byte {
	if w.h.Codec == None {
		return w.body[len(w.dst):]
	}
	return w.body
}

// finish returns dst with the batch, which must have a record.
func (w *batchWriter) finish() (_ []byte, err error) {
	h, dst, maxTS := w.h, w.body, w.maxTS
	if h.Codec != None {
		w.c.scratch = w.body[:0]
		dst, err = w.c.compressAt(w.dst, h.Codec, h.Level, 2, w.body)
		if err != nil {
			return nil, err
		}
	}
	b := Batch(dst[len(w.dst)-HeaderSize:])
	attrs := uint16(h.Codec)
	if h.TimestampType == LogAppendTime {
		attrs |= attrLogAppendTime
		maxTS = h.AppendTime
	}
	if h.Transactional {
		attrs |= attrTransactional
	}
	if h.Control {
		attrs |= attrControl
	}
	b.Assign(w.base, h.LeaderEpoch)
	b[atMagic] = 2
	binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-PrefixSize))
	binary.BigEndian.PutUint16(b[atAttributes:], attrs)
	binary.BigEndian.PutUint32(b[atLastDelta:], uint32(w.last-w.base))
	binary.BigEndian.PutUint64(b[atBaseTimestamp:], uint64(w.baseTS))
	binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(maxTS))
	binary.BigEndian.PutUint64(b[atProducerID:], uint64(h.ProducerID))
	binary.BigEndian.PutUint16(b[atProducerEpoch:], uint16(h.ProducerEpoch))
	binary.BigEndian.PutUint32(b[atBaseSequence:], uint32(h.BaseSequence))
	binary.BigEndian.PutUint32(b[atCount:], uint32(w.count))
	b.seal()
	return dst, nil
}

func appendRecord(dst []byte, rec *Record, offsetDelta, tsDelta int64) []byte {
	size := 1 + varintLen(tsDelta) + varintLen(offsetDelta) + varBytesLen(rec.Key) + varBytesLen(rec.Value) +
		varintLen(int64(rec.nHeaders)) + len(rec.headers)
	dst = binary.AppendVarint(dst, int64(size))
	dst = append(dst, 0)
	dst = binary.AppendVarint(dst, tsDelta)
	dst = binary.AppendVarint(dst, offsetDelta)
	dst = appendVarBytes(dst, rec.Key)
	dst = appendVarBytes(dst, rec.Value)
	dst = binary.AppendVarint(dst, int64(rec.nHeaders))
	return append(dst, rec.headers...)
}
