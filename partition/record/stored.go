package record

import (
	"math"

	"github.com/barnabas-mq/barnabas/internal/id"
)

// UpConvert appends one magic 2 batch to dst for each message of a stored or fetched set of magic 0 or 1. A compressed wrapper counts
// as one message. Offsets, gaps, timestamps and codecs are preserved. A batch depends only on its message and on epoch, so replicas
// that convert independently get identical batches. Errors: as MessageSet.
func (c *Codecs) UpConvert(dst, set []byte, epoch id.LeaderEpoch) ([]byte, error) {
	for len(set) > 0 {
		m, rest, err := nextMessage(set)
		if err != nil {
			return nil, err
		}
		set = rest
		h := PlainHeader()
		h.Codec, h.TimestampType, h.AppendTime, h.LeaderEpoch = m.codec, m.tsType, m.timestamp, epoch
		records := []Record{{Offset: id.Offset(m.offset), Timestamp: m.timestamp, Key: m.key, Value: m.value}}
		if m.codec != None {
			if records, err = c.innerRecords(m); err != nil {
				return nil, err
			}
		}
		if dst, err = c.Build(dst, h, records); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// innerRecords returns the records of a wrapper. They are valid until c decompresses again.
func (c *Codecs) innerRecords(wrapper message) (records []Record, err error) {
	err = c.walkWrapper(&wrapper, func(_ *message, rec *Record) error {
		records = append(records, *rec)
		return nil
	})
	return records, err
}

// Recompress returns a copy of b with another codec. Everything else is preserved. Errors: as Records.
func (c *Codecs) Recompress(b Batch, codec Codec) (Batch, error) {
	records, err := c.Records(b)
	if err != nil {
		return nil, err
	}
	return c.recompress(b, records.d.p, Compression{Codec: codec}, math.MaxInt32)
}
