package record

import (
	"encoding/binary"
	"slices"
)

// Compression is a topic's compression.type and the level configured for that codec. The zero value keeps the
// producer's codec.
type Compression struct {
	// Enforced stores every batch with Codec.
	Enforced bool
	Codec    Codec
	// Level is on the scale of Kafka's compression.<codec>.level. 0 selects the codec's default.
	Level int
}

// defaultLevel selects a codec's default compression level.
const defaultLevel = 0

// ParseCompression parses a value of compression.type.
func ParseCompression(name string) (Compression, bool) {
	switch name {
	case "producer":
		return Compression{}, true
	case "uncompressed":
		return Compression{Enforced: true, Codec: None}, true
	}
	for codec := Gzip; codec <= Zstd; codec++ {
		if name == codec.String() {
			return Compression{Enforced: true, Codec: codec}, true
		}
	}
	return Compression{}, false
}

// recompress returns a copy of b with another codec. body is b's decompressed records, which are not re-encoded, so
// offsets, timestamps and producer state are unchanged. As in Kafka, maxBytes applies to the result too.
func (c *Codecs) recompress(b Batch, body []byte, to Compression, maxBytes int) (Batch, error) {
	stored, limit := body, maxBytes-HeaderSize
	if to.Codec != None {
		var err error
		stored, err = c.compressAt(nil, to.Codec, to.Level, 2, body)
		if err == nil && len(stored) > limit && mayShrinkTo(to.Codec, len(body), len(stored), limit) {
			stored, err = c.compressTightly(to.Codec, 2, body, limit)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(stored) > limit {
		return nil, tooLarge(HeaderSize+len(stored), maxBytes)
	}
	return b.withBody(to.Codec, stored), nil
}

// withBody returns a batch with the header of b, and records that are compressed with codec.
func (b Batch) withBody(codec Codec, body []byte) Batch {
	out := Batch(slices.Concat(b[:HeaderSize], body))
	binary.BigEndian.PutUint32(out[atLength:], uint32(len(out)-PrefixSize))
	binary.BigEndian.PutUint16(out[atAttributes:], b.attributes()&^attrCodec|uint16(codec))
	out.seal()
	return out
}
