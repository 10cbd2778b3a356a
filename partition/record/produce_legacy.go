package record

import (
	"bytes"
	"fmt"
)

// This file is PrepareProduce for Produce v0 to v2 with messages of magic 0 or 1. Each message is verified
// and then encoded as a record at once, so its key and value are copied only once.

// prepareLegacy converts up (LogValidator.convertAndAssignOffsetsNonCompressed and its sibling).
func (c *Codecs) prepareLegacy(payload []byte, r ProduceRules) (Prepared, error) {
	if len(payload) == 0 {
		return Prepared{Converted: true}, nil
	}
	payload, codec, largest, err := outerMessages(payload, r)
	if err != nil {
		return Prepared{}, err
	}
	h := PlainHeader()
	h.Codec, h.TimestampType, h.AppendTime = codec, r.TimestampType, r.Now
	if r.Compression.Enforced {
		h.Codec, h.Level = r.Compression.Codec, r.Compression.Level
	}
	w := c.beginBatch(r.buffer(HeaderSize+len(payload)), h)
	maxUnpacked, unpacked := max(c.maxUnpacked, len(payload)), 0
	misframed := false
	err = c.walkSet(payload, func(outer outerMessage, rec Record) error {
		misframed = misframed || outer.misframed
		if err := r.checkMessage(outer, &rec); err != nil {
			return err
		}
		unpacked += len(rec.Key) + len(rec.Value)
		if unpacked > maxUnpacked {
			return tooLarge(unpacked, maxUnpacked)
		}
		unpacked += msgOverheadV0 // empty ones take memory too
		rec.Offset = offset(w.count)
		return w.add(&rec)
	})
	if err != nil {
		return Prepared{}, err
	}
	if r.Compression.Enforced {
		c.beforeCodecWork()
	}
	out, err := w.finish()
	if err != nil {
		return Prepared{}, err
	}
	prepared := Prepared{Batches: out, Records: w.count, Converted: true}
	if codec != None && h.Codec == codec {
		prepared.compressedBytes = len(payload)
	}
	switch {
	case len(out) > r.MaxBatchBytes:
		prepared.Batches, err = c.rebuildWithin(out, &w, legacyLimit{
			maxBytes:       r.MaxBatchBytes,
			magic:          int8(payload[atMsgMagic]),
			keepsCodec:     h.Codec == codec,
			largestMessage: largest,
		})
	case h.Codec == Gzip && !misframed:
		prepared.Wrapper, err = c.sentWrapper(payload, out, w.encoded(), &r)
	}
	if err != nil {
		return Prepared{}, err
	}
	return prepared, nil
}

// buffer returns an empty buffer with room for size bytes.
func (r *ProduceRules) buffer(size int) []byte {
	if r.Buffer == nil {
		return make([]byte, 0, size)
	}
	return r.Buffer(size)[:0]
}

// outerMessages checks the magic, size and codec of a payload's outer messages. It returns them without any
// padding, the last compression codec used, or None, and the size of the largest message.
func outerMessages(payload []byte, r ProduceRules) (messages []byte, codec Codec, largest int, err error) {
	end := 0
	for set := payload; len(set) > 0; set = skipPadding(payload[end:]) {
		size, magic, err := Peek(set)
		switch {
		case err != nil:
			return nil, 0, 0, err
		case magic < 0 || magic > 1:
			return nil, 0, 0, fmt.Errorf("%w: magic %d in Produce v%d", ErrUnsupportedFormat, magic, r.Version)
		case size > int64(len(set)) || size < int64(msgOverhead(magic)):
			return nil, 0, 0, corruptf("invalid message size %d with %d bytes remaining", size, len(set))
		case size > int64(r.MaxBatchBytes):
			return nil, 0, 0, tooLarge(int(size), r.MaxBatchBytes)
		}
		if own := Codec(set[atMsgAttrs] & attrCodec); own > LZ4 {
			return nil, 0, 0, fmt.Errorf("%w: %v in magic %d", ErrUnsupportedCompression, own, magic)
		} else if own != None {
			codec = own
		}
		largest = max(largest, int(size))
		end += int(size)
	}
	return payload[:end], codec, largest, nil
}

// checkMessage applies the rules to one record of a message set.
func (r *ProduceRules) checkMessage(outer outerMessage, rec *Record) error {
	if outer.tsType == LogAppendTime {
		return fmt.Errorf("%w: producers must not set the timestamp type to LogAppendTime", ErrInvalidTimestamp)
	}
	if err := r.checkTimestamp(rec.Timestamp); err != nil {
		return err
	}
	if err := r.checkKey(rec); err != nil {
		return err
	}
	if outer.codec == None {
		return nil
	}
	return r.checkDecompressedSize(len(rec.Key) + len(rec.Value))
}

// rebuildWithin replaces b, which w has just finished and which exceeds the limit, with batches that fit.
func (c *Codecs) rebuildWithin(b Batch, w *batchWriter, limit legacyLimit) ([]byte, error) {
	// The new batches overwrite both b and w's buffer. With LogAppendTime, the header would hide the records' own
	// timestamps, which are stored too.
	header := Batch(bytes.Clone(b[:HeaderSize]))
	header[atAttributes+1] &^= attrLogAppendTime
	encoded, err := recordsIn(header, bytes.Clone(w.encoded()))
	if err != nil {
		return nil, err
	}
	records := make([]Record, w.count)
	for i := range records {
		if _, err := encoded.Next(&records[i]); err != nil {
			return nil, err
		}
	}
	return c.shrink(b, 0, w.h, records, limit)
}
