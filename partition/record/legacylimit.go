package record

// legacyLimit applies max.message.bytes to the batches that an old producer's messages become. Kafka
// applies it to the messages, so the batch of a single record may exceed it by what conversion adds.
type legacyLimit struct {
	maxBytes int
	magic    int8 // of the messages
	// keepsCodec means that the producer has fitted each record into maxBytes with the batches' codec.
	keepsCodec bool
	// largestMessage is the size in bytes of the producer's largest outer message.
	largestMessage int
}

// defaultFetchSize is the default of fetch.message.max.bytes and max.partition.fetch.bytes.
const defaultFetchSize = 1 << 20

// fetchSize returns the fetch size with which an old consumer must get each record. That is maxBytes,
// or the consumers' default if it is lower and would be enough on Kafka.
func (l legacyLimit) fetchSize() int {
	if l.keepsCodec && l.largestMessage <= defaultFetchSize {
		return min(l.maxBytes, defaultFetchSize)
	}
	return l.maxBytes
}

// buildWithin builds one batch, or halves the records until each batch fits.
func (c *Codecs) buildWithin(dst []byte, h BatchHeader, records []Record, limit legacyLimit) ([]byte, error) {
	start := len(dst)
	out, err := c.Build(dst, h, records)
	if err != nil {
		return nil, err
	}
	if len(out)-start <= limit.maxBytes {
		return out, nil
	}
	return c.shrink(out, start, h, records, limit)
}

// shrink replaces out[start:], which is the batch of records and exceeds the limit, with batches that fit.
func (c *Codecs) shrink(out []byte, start int, h BatchHeader, records []Record, limit legacyLimit) (_ []byte, err error) {
	if len(records) == 1 {
		b, err := c.fitRecord(out[start:], h, records[0], limit)
		return append(out[:start], b...), err
	}
	half := len(records) / 2
	out, err = c.buildWithin(out[:start], h, records[:half], limit)
	if err != nil {
		return nil, err
	}
	return c.buildWithin(out, h, records[half:], limit)
}

// fitRecord returns the batch to store for rec, whose batch b exceeds limit.maxBytes.
//
// Invariant: unless the codec is zstd, a record that it accepts fits limit.fetchSize in an old format. If
// the producer's encoder is stronger than ours, a refusal is better than a consumer that stops for good.
func (c *Codecs) fitRecord(b Batch, h BatchHeader, rec Record, limit legacyLimit) (_ Batch, err error) {
	var fits bool
	if h.Codec == None {
		fits = msgOverhead(limit.magic)+len(rec.Key)+len(rec.Value) <= limit.maxBytes
	} else {
		b, fits, err = c.fitCompressed(b, h, rec, limit)
	}
	if err != nil {
		return nil, err
	}
	replicable := len(b) <= DefaultMaxUnpacked
	if !fits || !replicable {
		return nil, tooLarge(len(b), limit.maxBytes)
	}
	return b, nil
}

// fitCompressed returns the batch of rec after tight compression, or b if rec cannot fit.
//
// Old consumers get a compressed record in a wrapper, so what counts is whether that wrapper fits their fetch,
// and the batch itself may exceed the limit. The old formats have no zstd, so there the compressed size
// decides.
func (c *Codecs) fitCompressed(b Batch, h BatchHeader, rec Record, limit legacyLimit) (_ Batch, fits bool, _ error) {
	plain := appendRecord(nil, &rec, 0, 0)
	isWorthTrying := limit.keepsCodec || mayShrinkTo(h.Codec, len(plain), len(b)-HeaderSize, limit.maxBytes)
	if !isWorthTrying {
		return b, false, nil
	}
	isSentInWrapper := h.Codec != Zstd
	if isSentInWrapper {
		deliverable, err := c.fitsOldFetch(h, rec, limit.fetchSize())
		if !deliverable {
			return b, false, err
		}
	}
	body, err := c.compressTightly(h.Codec, 2, plain, limit.maxBytes-HeaderSize)
	if err != nil {
		return nil, false, err
	}
	return b.withBody(h.Codec, body), isSentInWrapper || len(body) <= limit.maxBytes, nil
}

// fitsOldFetch reports whether Fetch v0 to v2 can deliver rec from a batch with the header h. The
// record's offset is not known yet, which can change a wrapper of format 0 by a few bytes.
func (c *Codecs) fitsOldFetch(h BatchHeader, rec Record, fetchSize int) (bool, error) {
	m := message{magic: 1, tsType: h.TimestampType, timestamp: rec.Timestamp, key: rec.Key, value: rec.Value}
	if h.TimestampType == LogAppendTime {
		m.timestamp = h.AppendTime
	}
	w := downWriter{c: c, r: DownRules{MaxBytes: fetchSize}}
	err := w.oversized(m, storedAs{codec: h.Codec}) // without a stored size, it tries every encoder
	// oversized advances next only if it has written the whole message.
	return w.next > 0, err
}
