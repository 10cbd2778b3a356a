package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
)

// Java's decompressors overlook some faults of a stream's framing, so Kafka has stored such streams
// and still reads them. The data in them is intact.

// decompressStored is decompress for data whose outer checksum has been verified.
//
// If the strict decoder fails, it tries again without the faults that Java overlooks. With asConsumed it still
// refuses those that Kafka's consumers report, or that would give records other offsets (see strictness).
func (c *Codecs) decompressStored(codec Codec, magic int8, src []byte, how strictness) ([]byte, error) {
	if how == asConsumed && codec == LZ4 && !isOneLZ4Frame(src) {
		return nil, corruptf("the lz4 data is not one complete frame")
	}
	out, err := c.decompress(codec, magic, src)
	if !errors.Is(err, ErrCorrupt) {
		return out, err
	}
	switch codec {
	case Gzip:
		if how == asConsumed && endsInsideDeflateStream(src) {
			return nil, corruptf("the gzip stream is truncated")
		}
		return c.gunzipLoosely(src, err)
	case Snappy:
		return c.decompress(codec, magic, plainXerialStream(src))
	case LZ4:
		return c.decompress(codec, magic, plainLZ4Frame(src))
	}
	return nil, err
}

// endsInsideDeflateStream reports whether gzip data lacks more than a trailer. The gzip reader returns
// the same error for both.
func endsInsideDeflateStream(src []byte) bool {
	_, err := skipGzipMembers(src)
	return errors.Is(err, io.ErrUnexpectedEOF)
}

// hidesGzipMember reports whether a member begins in the bytes that a lenient decoder would ignore.
func hidesGzipMember(src []byte) bool {
	rest, _ := skipGzipMembers(src) // the decoder reports a broken stream
	return bytes.Contains(rest, gzipMagic)
}

// gzipMagic begins each gzip member. A byte of flags follows it.
var gzipMagic = []byte{0x1f, 0x8b, 8}

// skipGzipMembers returns what follows the consecutive members at the start of src, or the error of a deflate stream.
func skipGzipMembers(src []byte) (rest []byte, err error) {
	const trailerSize = 8
	for len(src) > 0 {
		in := bytes.NewReader(src)
		_, err := gzip.NewReader(in) // it reads only the member's header
		if err != nil {
			return src, nil
		}
		_, err = io.CopyN(io.Discard, flate.NewReader(in), DefaultMaxUnpacked+1)
		if err != io.EOF {
			return nil, err
		}
		src = src[len(src)-max(in.Len()-trailerSize, 0):]
	}
	return nil, nil
}

// gunzipLoosely accepts a stream that ends early, or is followed by other bytes. It returns strictErr
// for any other fault.
func (c *Codecs) gunzipLoosely(src []byte, strictErr error) ([]byte, error) {
	out, err := c.gunzip(src)
	c.gzipReader = nil // its state after an error is undefined
	endsBadly := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, gzip.ErrHeader)
	if !endsBadly || len(out) == 0 {
		return nil, strictErr
	}
	if len(out) > c.maxUnpacked {
		return nil, tooLarge(len(out), c.maxUnpacked)
	}
	c.unpacked = out
	return out, nil
}

// plainXerialStream joins concatenated streams, and drops trailing bytes that are too few for a block's
// length. It returns any other input unchanged.
func plainXerialStream(src []byte) []byte {
	const lengthSize = 4
	hasHeader := func(p []byte) bool { return len(p) >= xerialHeaderSize && bytes.HasPrefix(p, xerialMagic) }
	if !hasHeader(src) {
		return src
	}
	plain := bytes.Clone(src[:xerialHeaderSize])
	for p := src; len(p) >= lengthSize; {
		if hasHeader(p) {
			p = p[xerialHeaderSize:]
			continue
		}
		size := lengthSize + int64(binary.BigEndian.Uint32(p))
		if size > int64(len(p)) {
			return src
		}
		plain = append(plain, p[:size]...)
		p = p[size:]
	}
	return plain
}

// Layout of an LZ4 frame after its header.
const (
	lz4WordSize            = 4 // of a block's length, a checksum or the end mark
	lz4FlagContentChecksum = 0x04
	lz4FlagBlockChecksum   = 0x10
	lz4UncompressedBlock   = 1 << 31
)

// splitLZ4Frame returns the blocks of the first frame, and what follows its end mark. ok is false if it has none.
func splitLZ4Frame(src []byte) (blocks, rest []byte, ok bool) {
	headerSize, ok := lz4HeaderSize(src)
	if !ok {
		return nil, nil, false
	}
	flags, blocks := src[4], src[headerSize+1:]
	for at := int64(0); at+lz4WordSize <= int64(len(blocks)); {
		size := int64(binary.LittleEndian.Uint32(blocks[at:]) &^ lz4UncompressedBlock)
		if size == 0 {
			return blocks[:at], blocks[at+lz4WordSize:], true
		}
		at += lz4WordSize + size
		if flags&lz4FlagBlockChecksum != 0 {
			at += lz4WordSize
		}
	}
	return nil, nil, false
}

// isOneLZ4Frame reports whether src has a frame with its end mark, and no data in a further one. The LZ4 reader
// would continue with that, whereas Kafka's stops, and so gives the records other offsets.
func isOneLZ4Frame(src []byte) bool {
	for isFirst := true; ; isFirst = false {
		blocks, rest, ok := splitLZ4Frame(src)
		switch {
		case !ok:
			return false // the frame has no end mark
		case !isFirst && len(blocks) > 0:
			return false // Kafka does not read these records
		}
		if src[4]&lz4FlagContentChecksum != 0 {
			rest = rest[min(lz4WordSize, len(rest)):]
		}
		if _, hasNextFrame := lz4HeaderSize(rest); !hasNextFrame {
			return true
		}
		src = rest
	}
}

// plainLZ4Frame returns the first frame without the parts that Kafka skips: the size and checksum of the
// content, and whatever follows. It returns src if that has no end mark.
func plainLZ4Frame(src []byte) []byte {
	blocks, _, ok := splitLZ4Frame(src)
	if !ok {
		return src
	}
	plain := append(bytes.Clone(src[:4]), src[4]&^(lz4FlagContentSize|lz4FlagContentChecksum), src[5])
	plain = append(plain, byte(xxh32(plain[4:])>>8))
	return binary.LittleEndian.AppendUint32(append(plain, blocks...), 0)
}
