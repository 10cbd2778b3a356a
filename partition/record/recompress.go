package record

import "encoding/binary"

// Compression is a topic's compression.type and the level configured for that codec. The zero value keeps the producer's codec.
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

// recompress returns a copy of b with another codec. body is b's decompressed records, which are not re-encoded, so offsets, timestamps
// and producer state are unchanged. As in Kafka, maxBytes applies to the result too.
func (c *Codecs) recompress(b Batch, body []byte, to Compression, maxBytes int) (out Batch, err error) {
	out = append(out, b[:HeaderSize]...)
	if to.Codec != None {
		if out, err = c.compressAt(out, to.Codec, to.Level, 2, body); err != nil {
			return nil, err
		}
		body = nil
	}
	if size := len(out) + len(body); size > maxBytes {
		return nil, tooLarge(size, maxBytes)
	}
	out = append(out, body...)
	binary.BigEndian.PutUint32(out[atLength:], uint32(len(out)-PrefixSize))
	binary.BigEndian.PutUint16(out[atAttributes:], b.attributes()&^attrCodec|uint16(to.Codec))
	out.seal()
	return out, nil
}
