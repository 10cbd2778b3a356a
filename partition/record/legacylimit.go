package record

// legacyLimit applies max.message.bytes to the batches that an old producer's messages become. Kafka
// applies it to the messages, so the batch of a single record may exceed it by what conversion adds.
type legacyLimit struct {
	maxBytes int
	magic    int8 // of the messages
	// keepsCodec means that the producer has fitted each record into maxBytes with the batches' codec.
	keepsCodec bool
}

// strongerEncoderPercent is by how much a producer's encoder may beat compressTightly. It is below the
// 4.8% between the default limit of Kafka before 2.5 and the default fetch size, so that an accepted
// message does not stop an old consumer.
const strongerEncoderPercent = 4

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
func (c *Codecs) fitRecord(b Batch, h BatchHeader, rec Record, limit legacyLimit) (Batch, error) {
	messageSize, allowed := len(b)-HeaderSize, limit.maxBytes
	switch {
	case h.Codec == None:
		messageSize = msgOverhead(limit.magic) + len(rec.Key) + len(rec.Value)
	case limit.keepsCodec || mayShrinkTo(messageSize, allowed):
		body, err := c.compressTightly(h.Codec, 2, appendRecord(nil, &rec, 0, 0), limit.maxBytes-HeaderSize)
		if err != nil {
			return nil, err
		}
		b = b.withBody(h.Codec, body)
		messageSize = len(body)
		if limit.keepsCodec {
			allowed += allowed / 100 * strongerEncoderPercent
		}
	}
	replicable := len(b) <= DefaultMaxUnpacked
	if messageSize > allowed || !replicable {
		return nil, tooLarge(len(b), limit.maxBytes)
	}
	return b, nil
}
