package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
)

// Java's decompressors overlook some faults of a stream's framing, so Kafka has stored such streams
// and still reads them. The data in them is intact.

// decompressStored is decompress for data whose outer checksum has been verified.
func (c *Codecs) decompressStored(codec Codec, magic int8, src []byte) ([]byte, error) {
	out, err := c.decompress(codec, magic, src)
	if !errors.Is(err, ErrCorrupt) {
		return out, err
	}
	switch codec {
	case Gzip:
		return c.gunzipLoosely(src, err)
	case Snappy:
		return c.decompress(codec, magic, plainXerialStream(src))
	case LZ4:
		return c.decompress(codec, magic, plainLZ4Frame(src))
	}
	return nil, err
}

// gunzipLoosely accepts a stream that lacks its trailer, or is followed by other bytes. It returns
// strictErr for any other fault.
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

// plainLZ4Frame returns the first frame without the parts that Kafka skips: the size and checksum of the
// content, and whatever follows. It returns src if that has no end mark.
func plainLZ4Frame(src []byte) []byte {
	const (
		wordSize            = 4 // of a block's length or checksum
		flagContentChecksum = 0x04
		flagBlockChecksum   = 0x10
		uncompressedBlock   = 1 << 31
	)
	headerSize, ok := lz4HeaderSize(src)
	if !ok {
		return src
	}
	flags, blocks := src[4], src[headerSize+1:]
	for at := int64(0); at+wordSize <= int64(len(blocks)); {
		size := int64(binary.LittleEndian.Uint32(blocks[at:]) &^ uncompressedBlock)
		if size == 0 {
			plain := append(bytes.Clone(src[:4]), flags&^(lz4FlagContentSize|flagContentChecksum), src[5])
			plain = append(plain, byte(xxh32(plain[4:])>>8))
			return binary.LittleEndian.AppendUint32(append(plain, blocks[:at]...), 0)
		}
		at += wordSize + size
		if flags&flagBlockChecksum != 0 {
			at += wordSize
		}
	}
	return src
}
