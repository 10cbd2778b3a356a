// Package messageset builds messages of format 0 and 1 for tests, without the broker's encoder.
package messageset

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"math"
)

// Timestamp is that of every message of format 1.
const Timestamp = 5

// Message returns a message without a key. The low bits of attributes are the codec.
func Message(offset int64, magic, attributes int8, value []byte) []byte {
	body := []byte{byte(magic), byte(attributes)}
	if magic == 1 {
		body = binary.BigEndian.AppendUint64(body, Timestamp)
	}
	body = binary.BigEndian.AppendUint32(body, math.MaxUint32)
	body = binary.BigEndian.AppendUint32(body, uint32(len(value)))
	body = append(body, value...)
	m := binary.BigEndian.AppendUint64(nil, uint64(offset))
	m = binary.BigEndian.AppendUint32(m, uint32(crc32.Size+len(body)))
	m = binary.BigEndian.AppendUint32(m, crc32.ChecksumIEEE(body))
	return append(m, body...)
}

// Gzip returns a gzip stream in which data stays readable, as incompressible data does.
func Gzip(data []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.NoCompression) // the level is valid, and a buffer cannot fail
	_, _ = w.Write(data)
	_ = w.Close()
	return out.Bytes()
}

// Damaged returns a wrapper with a valid checksum for the offsets first and first+1. The value of its
// second message has changed since that message's checksum was computed.
func Damaged(first int64, magic int8) []byte {
	base := first
	if magic == 1 {
		base = 0
	}
	inner := append(Message(base, magic, 0, []byte("intact")), Message(base+1, magic, 0, []byte("amount=1"))...)
	inner[len(inner)-1] = '9'
	return Message(first+1, magic, 1, Gzip(inner))
}
