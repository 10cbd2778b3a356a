package record

import (
	"bytes"
	stdgzip "compress/gzip"
	"encoding/binary"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/pierrec/lz4/v4"
)

// The default encoders are fast, but their output can be a third larger than a producer's. That must not
// decide whether a message is accepted or delivered, so one that misses a size limit is compressed again
// by slower encoders. The defaults cannot change instead, because position maps depend on them.

// tightEncoder returns src compressed for a message format.
type tightEncoder func(c *Codecs, magic int8, src []byte) ([]byte, error)

// tightEncoders lists those of each codec, the fastest first.
var tightEncoders = map[Codec][]tightEncoder{
	Gzip:   {atLevel(Gzip, 7), atLevel(Gzip, gzip.BestCompression), standardGzip, gzipInSmallBlocks},
	Snappy: {snappyBetter, snappyInOneBlock, snappyUnframed},
	LZ4:    {lz4InLargeBlocks},
	Zstd:   {atLevel(Zstd, 7), atLevel(Zstd, 22)},
}

// tightMarginPercent is by how much a default encoder's output can exceed that of the tight ones, if it is
// at most half of the input. The highest values that were measured on text, JSON, CSV, executables and
// arrays of numbers are 19% for gzip, 50% for snappy, 69% for LZ4 and 47% for zstd.
var tightMarginPercent = map[Codec]int64{Gzip: 30, Snappy: 50, LZ4: 70, Zstd: 50}

// barelyCompressedMarginPercent applies to larger output. The defaults skip entropy coding where they
// find few repetitions, which costs gzip 67% on random letters and zstd 99% on hexadecimal digits.
const barelyCompressedMarginPercent = 100

// mayShrinkTo reports whether tight compression can fit data of plainSize bytes into limit, given that
// another encoder needs size bytes. It saves that work for messages that are too large anyway, which
// clients tend to send or request again and again.
func mayShrinkTo(codec Codec, plainSize, size, limit int) bool {
	margin := tightMarginPercent[codec]
	if size > plainSize/2 {
		margin = barelyCompressedMarginPercent
	}
	return int64(size)*100/(100+margin) <= int64(limit)
}

// compressTightly returns the first result that has at most limit bytes, or else the smallest. src may be
// one of c's buffers.
func (c *Codecs) compressTightly(codec Codec, magic int8, src []byte, limit int) (smallest []byte, _ error) {
	for _, encode := range tightEncoders[codec] {
		out, err := encode(c, magic, src)
		if err != nil || len(out) <= limit {
			return out, err
		}
		if smallest == nil || len(out) < len(smallest) {
			smallest = out
		}
	}
	return smallest, nil
}

func atLevel(codec Codec, level int) tightEncoder {
	return func(c *Codecs, magic int8, src []byte) ([]byte, error) {
		return c.compressAt(nil, codec, level, magic, src)
	}
}

// standardGzip searches as zlib does, which suits JSON and other text with long repetitions.
func standardGzip(_ *Codecs, _ int8, src []byte) ([]byte, error) {
	var out bytes.Buffer
	w, err := stdgzip.NewWriterLevel(&out, stdgzip.BestCompression)
	if err == nil {
		_, err = w.Write(src)
	}
	if err == nil {
		err = w.Close()
	}
	return out.Bytes(), err
}

// gzipInSmallBlocks renews the Huffman codes about as often as zlib, which suits binary data.
func gzipInSmallBlocks(_ *Codecs, _ int8, src []byte) ([]byte, error) {
	const blockSize = 16 << 10
	var out bytes.Buffer
	w, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	for block := range slices.Chunk(src, blockSize) {
		if err == nil {
			_, err = w.Write(block)
		}
		if err == nil {
			err = w.Flush()
		}
	}
	if err == nil {
		err = w.Close()
	}
	return out.Bytes(), err
}

func snappyBetter(_ *Codecs, _ int8, src []byte) ([]byte, error) {
	return xerial.EncodeBetter(nil, src), nil
}

// snappyInOneBlock can refer to all earlier data. xerial's framing does not limit the size of a block.
func snappyInOneBlock(_ *Codecs, _ int8, src []byte) ([]byte, error) {
	block := s2.EncodeSnappyBest(nil, src)
	header := xerial.Encode(nil, nil)
	return append(binary.BigEndian.AppendUint32(header, uint32(len(block))), block...), nil
}

// snappyUnframed saves xerial's 20 bytes of framing, as librdkafka does. It is the last resort.
func snappyUnframed(_ *Codecs, _ int8, src []byte) ([]byte, error) {
	return s2.EncodeSnappyBetter(nil, src), nil
}

// lz4InLargeBlocks uses the largest block size, because Kafka requires each block to be independent.
func lz4InLargeBlocks(_ *Codecs, magic int8, src []byte) ([]byte, error) {
	w, err := newLZ4Writer(lz4.Block4Mb, lz4.CCompatLevel12)
	if err != nil {
		return nil, err
	}
	return appendLZ4Frame(nil, w, magic, src)
}
