package record

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Layout of a message of magic 0 and 1 (LegacyRecord), with the offset and size that precede it in a set. The CRC
// (IEEE) covers everything from the magic on.
const (
	atMsgCRC       = 12
	atMsgMagic     = 16
	atMsgAttrs     = 17
	atMsgTimestamp = 18 // magic 1 only

	msgOverheadV0 = 26 // all of a message but key and value
	msgOverheadV1 = 34
)

const msgAttrLogAppendTime = 0x08

// message is a decoded message of magic 0 or 1. A wrapper's value is a compressed message set.
type message struct {
	offset    int64
	magic     int8
	codec     Codec
	tsType    TimestampType
	timestamp int64
	key       []byte
	value     []byte
}

func msgOverhead(magic int8) int {
	if magic == 0 {
		return msgOverheadV0
	}
	return msgOverheadV1
}

// size is the number of bytes that m takes in a set.
func (m *message) size() int { return msgOverhead(m.magic) + len(m.key) + len(m.value) }

// LastMessage is the offset of the last complete message of a valid set.
func LastMessage(set []byte) (last id.Offset) {
	for len(set) > 0 {
		size, _, err := Peek(set)
		if err != nil || size > int64(len(set)) {
			break
		}
		last, set = id.Offset(binary.BigEndian.Uint64(set)), set[size:]
	}
	return last
}

// strictness selects how much of a message or of compressed data must be well-formed.
type strictness int8

const (
	// asConsumed is asStored, but refuses the damage inside a wrapper that Kafka's consumers report. It
	// only adds checks, so whatever it accepts has the same records as with asStored.
	asConsumed strictness = iota
	// asStored accepts whatever Kafka's own reader does, which includes the faults that its older
	// releases have written or let through. It relies on the checksum of the outer message or batch.
	asStored
)

// nextMessage splits the first message off a set and verifies it.
func nextMessage(set []byte) (m message, rest []byte, err error) {
	p, rest, err := splitMessage(set)
	if err == nil {
		err = checkMessageCRC(p)
	}
	if err == nil {
		m, err = decodeMessage(p)
	}
	return m, rest, err
}

// splitMessage returns the bytes of the first message, which has at least a whole header.
func splitMessage(set []byte) (p, rest []byte, err error) {
	size, magic, err := Peek(set)
	if err != nil {
		return nil, nil, err
	}
	if magic < 0 || magic > 1 {
		return nil, nil, fmt.Errorf("%w: magic %d where magic 0 or 1 was expected", ErrUnsupportedFormat, magic)
	}
	if size > int64(len(set)) {
		return nil, nil, corruptf("message of %d bytes is truncated after %d", size, len(set))
	}
	if size < int64(msgOverhead(magic)) {
		return nil, nil, corruptf("message of %d bytes is shorter than its header", size)
	}
	return set[:size:size], set[size:], nil
}

func checkMessageCRC(p []byte) error {
	if got, want := crc32.ChecksumIEEE(p[atMsgMagic:]), binary.BigEndian.Uint32(p[atMsgCRC:]); got != want {
		return corruptf("message: crc %08x, stored %08x", got, want)
	}
	return nil
}

// decodeMessage decodes a result of splitMessage. As in Kafka, bytes after the value are ignored.
func decodeMessage(p []byte) (message, error) {
	magic := int8(p[atMsgMagic])
	m := message{
		offset:    int64(binary.BigEndian.Uint64(p)),
		magic:     magic,
		codec:     Codec(p[atMsgAttrs] & attrCodec),
		timestamp: NoTimestamp,
	}
	body := p[atMsgTimestamp:]
	if magic == 1 {
		m.timestamp = int64(binary.BigEndian.Uint64(body))
		body = body[8:]
		if p[atMsgAttrs]&msgAttrLogAppendTime != 0 {
			m.tsType = LogAppendTime
		}
	}
	var ok bool
	m.key, body, ok = takeBytes32(body)
	if ok {
		m.value, _, ok = takeBytes32(body)
	}
	if !ok {
		return m, corruptf("key and value lengths do not match the message size of %d bytes", len(p))
	}
	return m, nil
}

// takeBytes32 reads an int32 length and the bytes. As in Kafka, any negative length means null.
func takeBytes32(p []byte) (out, rest []byte, ok bool) {
	if len(p) < 4 {
		return nil, nil, false
	}
	n := int64(int32(binary.BigEndian.Uint32(p)))
	p = p[4:]
	if n < 0 {
		return nil, p, true
	}
	if n > int64(len(p)) {
		return nil, nil, false
	}
	return p[:n:n], p[n:], true
}

// appendMessage appends a message, with the CRC, to a set.
func appendMessage(dst []byte, m *message) []byte {
	start, size := len(dst), m.size()
	dst = slices.Grow(dst, size)[:start+size]
	msg := dst[start:]
	attributes := byte(m.codec)
	if m.magic == 1 && m.tsType == LogAppendTime {
		attributes |= msgAttrLogAppendTime
	}
	body := putMessageHead(msg, m.magic, attributes, m.timestamp)
	putBytes32(body, m.key)
	putBytes32(body[4+len(m.key):], m.value)
	sealMessage(msg, m.offset)
	return dst
}

// putMessageHead begins the message that fills msg, and returns the room for its key and value.
func putMessageHead(msg []byte, magic int8, attributes byte, timestamp int64) (body []byte) {
	head := (*[msgOverheadV0]byte)(msg)
	clear(head[:atMsgMagic])
	head[atMsgMagic], head[atMsgAttrs] = byte(magic), attributes
	if magic == 0 {
		return msg[atMsgTimestamp:]
	}
	binary.BigEndian.PutUint64(head[atMsgTimestamp:], uint64(timestamp))
	return msg[atMsgTimestamp+8:]
}

// sealMessage writes the offset, the length and the CRC of a message that is otherwise complete.
func sealMessage(msg []byte, offset int64) {
	// hash/crc32 takes as long for a remainder of a few bytes as for hundreds in 16-byte blocks. The
	// fields before the magic are still zero, and serve as padding to a whole number of blocks.
	pad := -len(msg) & 15
	crc := crc32.Update(paddedCRCSeeds[pad], crc32.IEEETable, msg[atMsgMagic-pad:])
	prefix := (*[atMsgMagic]byte)(msg)
	binary.BigEndian.PutUint64(prefix[:], uint64(offset))
	binary.BigEndian.PutUint32(prefix[atLength:], uint32(len(msg)-PrefixSize))
	binary.BigEndian.PutUint32(prefix[atMsgCRC:], crc)
}

// paddedCRCSeeds[n] is the IEEE CRC that n zero bytes turn into 0, the CRC of no input. It is found
// by running the shift register backwards.
var paddedCRCSeeds = func() (seeds [16]uint32) {
	register := ^uint32(0)
	for n := range seeds {
		seeds[n] = ^register
		for range 8 {
			bit := register >> 31
			register = (register^bit*crc32.IEEE)<<1 | bit
		}
	}
	return seeds
}()

// putBytes32 writes an int32 length, which is -1 for null, and the bytes.
func putBytes32(dst, p []byte) {
	if p == nil {
		binary.BigEndian.PutUint32(dst, math.MaxUint32)
		return
	}
	binary.BigEndian.PutUint32(dst, uint32(len(p)))
	copy(dst[4:], p)
}

// MessageSet reads a set of magic 0 and 1 and calls fn for each record, wrappers opened, in order. Offsets are absolute
// as a fetcher is to see them. A message cut off at the end of the set is an error. The record lives until fn returns.
// It is how an old client reads what DownConvert wrote. Errors: ErrCorrupt, ErrInvalidRecord, ErrTooLarge,
// ErrUnsupportedCompression, ErrUnsupportedFormat (magic 2), and those of fn.
func (c *Codecs) MessageSet(set []byte, fn func(*Record) error) error {
	var current Record // one allocation for all records
	return c.walkSet(set, func(_ outerMessage, rec Record) error {
		current = rec
		return fn(&current)
	})
}

// outerMessage describes the message of a set that is a record, or the wrapper around it.
type outerMessage struct {
	codec     Codec
	tsType    TimestampType
	misframed bool // only a lenient decoder can read its value
}

// recordFunc receives a record of a set. A pointer would cost an allocation for each.
type recordFunc func(outer outerMessage, rec Record) error

// walkSet is MessageSet with the outer message beside each record.
func (c *Codecs) walkSet(set []byte, fn recordFunc) error {
	ignored := 0 // decompressed bytes that belong to no record, and that fn therefore cannot limit
	for len(set) > 0 {
		m, rest, err := nextMessage(set)
		if err != nil {
			return err
		}
		set = rest
		if m.codec == None {
			rec := Record{Offset: id.Offset(m.offset), Timestamp: m.timestamp, Key: m.key, Value: m.value}
			err = fn(outerMessage{tsType: m.tsType}, rec)
		} else {
			err = c.walkWrapper(&m, fn, &ignored)
		}
		if err != nil {
			return err
		}
		if ignored > c.maxUnpacked {
			return tooLarge(ignored, c.maxUnpacked)
		}
	}
	return nil
}

// walkWrapper decompresses and walks a wrapper. Inner offsets are absolute in magic 0. In magic 1
// they are relative, and the wrapper has the last record's absolute offset (KIP-31). It adds the size of
// any padding, and of any bytes after a value, to ignored.
func (c *Codecs) walkWrapper(outer *message, fn recordFunc, ignored *int) error {
	if outer.value == nil {
		return invalidf("compressed message has a null value")
	}
	inner, misframed, err := c.decompressProduced(outer.codec, outer.magic, outer.value)
	if err != nil {
		return err
	}
	*ignored += len(inner)
	shift := int64(0)
	if outer.magic == 1 {
		last, err := lastInnerOffset(inner)
		if err != nil {
			return err
		}
		shift = outer.offset - last
	}
	if len(inner) == 0 {
		return invalidf("compressed message contains no messages")
	}
	for len(inner) > 0 {
		m, rest, err := nextMessage(inner)
		if err != nil {
			return err
		}
		inner = skipPadding(rest)
		*ignored -= m.size()
		if m.codec != None || m.magic != outer.magic {
			return invalidf("magic %d, %v inside a compressed message of magic %d", m.magic, m.codec, outer.magic)
		}
		rec := Record{Offset: id.Offset(m.offset + shift), Timestamp: m.timestamp, Key: m.key, Value: m.value}
		if outer.tsType == LogAppendTime {
			rec.Timestamp = outer.timestamp
		}
		if err := fn(outerMessage{outer.codec, outer.tsType, misframed}, rec); err != nil {
			return err
		}
	}
	return nil
}

// lastInnerOffset hops over the messages of an unpacked set without verifying them.
func lastInnerOffset(set []byte) (last int64, err error) {
	for len(set) > 0 {
		size, _, err := Peek(set)
		if err != nil {
			return 0, err
		}
		if size > int64(len(set)) {
			return 0, corruptf("message of %d bytes is truncated after %d", size, len(set))
		}
		last = int64(binary.BigEndian.Uint64(set))
		set = skipPadding(set[size:])
	}
	return last, nil
}
