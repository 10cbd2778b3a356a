package record

import (
	"errors"
	"slices"
)

// Kafka 1.1.1 accepts some malformed payloads, so clients that send them are in use. PrepareProduce accepts them
// too if no record can be lost or misread:
//   - wrong offset deltas in a batch that has the right number of records;
//   - padding after a batch or a message set, and bytes after a message's value;
//   - bytes after a compressed stream, and concatenated snappy streams (framing.go);
//   - several batches in Produce v0 to v2.
//
// Invariant: the result has none of these faults, so every consumer and every release can read it.
//
// Kafka also acknowledges a set whose last message is cut off, and drops that message. That is refused here,
// unless too little of the message is left to tell it from padding.

// skipPadding takes what follows a message or batch, and returns nil if that is padding. Padding is too short
// for an entry's offset and size, or has no byte that could be the magic of one.
func skipPadding(rest []byte) []byte {
	const newestMagic = 2
	couldBeMagic := func(b byte) bool { return b <= newestMagic }
	if len(rest) < PrefixSize || !slices.ContainsFunc(rest, couldBeMagic) {
		return nil
	}
	return rest
}

// decompressProduced decompresses a producer's data, whose outer checksum has been verified. misframed means
// that only a lenient decoder can read it.
func (c *Codecs) decompressProduced(codec Codec, magic int8, src []byte) (out []byte, misframed bool, err error) {
	if codec == None {
		return src, false, nil
	}
	out, err = c.decompress(codec, magic, src)
	if !errors.Is(err, ErrCorrupt) {
		return out, false, err
	}
	if codec == Gzip && hidesGzipMember(src) {
		return nil, false, corruptf("other bytes separate two gzip members")
	}
	out, err = c.decompressStored(codec, magic, src, asConsumed)
	return out, true, err
}

// renumber encodes body, the uncompressed records of b, again with the offsets that Records.Next gives them.
func renumber(b Batch, body []byte) ([]byte, error) {
	records, err := recordsIn(b, body)
	if err != nil {
		return nil, err
	}
	out := make([]byte, 0, len(body))
	var rec Record
	for {
		more, err := records.Next(&rec)
		if !more {
			return out, err
		}
		out = appendRecord(out, &rec, int64(rec.Offset-b.BaseOffset()), rec.Timestamp-b.BaseTimestamp())
	}
}

// prepareBatches is PrepareProduce for several magic 2 batches. None may have a producer ID, because the
// sequence and the transaction are checked once for a payload.
func (c *Codecs) prepareBatches(payload []byte, r ProduceRules) (Prepared, error) {
	var all Prepared
	maxBytes, unpacked := max(c.maxUnpacked, len(payload)), 0
	for len(payload) > 0 {
		b, rest, err := Next(payload)
		if err != nil {
			return Prepared{}, err
		}
		if b.ProducerID() >= 0 {
			return Prepared{}, invalidf("a batch with a producer id must be the only one for its partition")
		}
		one, err := c.prepareBatch(b, r)
		if err != nil {
			return Prepared{}, err
		}
		if b.Codec() != None {
			unpacked += len(c.unpacked)
		}
		if unpacked > maxBytes {
			return Prepared{}, tooLarge(unpacked, maxBytes)
		}
		Batch(one.Batches).Assign(offset(all.Records), -1)
		all.Batches = append(all.Batches, one.Batches...)
		all.Records += one.Records
		payload = skipPadding(rest)
	}
	return all, nil
}
