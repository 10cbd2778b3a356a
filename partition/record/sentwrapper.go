package record

import (
	"bytes"
	"encoding/binary"
)

// A consumer of magic 1 that keeps up with a producer of magic 1 would get records that were decompressed,
// compressed for the log, decompressed and compressed again. The producer's own gzip stream can replace the last
// two steps, by way of the WrapperCache.
//
// Invariant: such a wrapper differs from the one that DownConvert makes only in its deflate stream. Its fields are
// written here, and its content is compared with the messages that the stored batch converts to. No rule of the
// topic and no oddity of a message therefore needs a check of its own.
//
// Magic 0 has absolute offsets inside a wrapper, which a producer cannot know. Our snappy and LZ4 decoders accept
// streams that other decoders reject, and a strict check would cost about as much as those codecs' compression.

// sentWrapperReader stands for the fetches that may get a producer's wrapper. Each has room for the largest one.
var sentWrapperReader = DownRules{Magic: 1, Transient: true, MaxBytes: fastGzipMinFetch}

// UsesSentWrappers reports whether a conversion of batches with codec finds what OfferWrapper has cached.
func (r *DownRules) UsesSentWrappers(codec Codec) bool {
	return codec == Gzip && r.cacheKey(Gzip) == sentWrapperReader.cacheKey(Gzip)
}

// OfferWrapper caches p.Wrapper. The batch must have been given its offsets and its leader epoch.
func (p *Prepared) OfferWrapper(cache WrapperCache) {
	b := Batch(p.Batches)
	binary.BigEndian.PutUint64(p.Wrapper, uint64(b.LastOffset())) // the CRC does not cover it
	cache.Put(b, sentWrapperReader.cacheKey(Gzip), p.Wrapper)
}

// sentWrapper returns the Prepared.Wrapper for a payload, or nil. The payload is the last thing that c has
// decompressed, without a fault of its framing. It has become the gzip batch b, whose uncompressed records are body.
func (c *Codecs) sentWrapper(payload []byte, b Batch, body []byte, r *ProduceRules) ([]byte, error) {
	p, rest, err := splitMessage(payload)
	if err != nil {
		return nil, err
	}
	sent, err := decodeMessage(p)
	if err != nil {
		return nil, err
	}
	isOneWrapper := len(rest) == 0 && sent.magic == 1 && sent.codec == Gzip
	isWanted := isOneWrapper && len(p) <= sentWrapperReader.MaxBytes && r.WantsWrapper != nil && r.WantsWrapper(len(p))
	if !isWanted || !isOnePlainGzipMember(sent.value) {
		return nil, nil
	}
	w := downWriter{c: c, r: sentWrapperReader}
	if err := w.records.reset(b, body); err != nil {
		return nil, err
	}
	wrapper, inner, err := w.innerSet(c.wrapper, Gzip)
	c.wrapper = reusable(inner)
	if err != nil || !bytes.Equal(inner, c.unpacked) {
		return nil, err
	}
	wrapper.value = sent.value
	return appendMessage(r.buffer(wrapper.size()), &wrapper), nil
}

// isOnePlainGzipMember reports whether valid gzip data is certain to have one member, without optional header
// fields. Some readers stop after the first member. Compressed data that resembles a header is rare.
func isOnePlainGzipMember(data []byte) bool {
	flags := data[len(gzipMagic)]
	return flags == 0 && !bytes.Contains(data[1:], gzipMagic)
}
