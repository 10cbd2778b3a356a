package record

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// An LZ4 back-reference must not reach into an earlier batch, which may be another producer's.
func TestLZ4RefersToNoOtherBatch(t *testing.T) {
	const linked, independent, stored = 0x40, 0x60, 1 << 31
	frame := func(flags byte, kind uint32, block []byte) []byte {
		b := append(binary.LittleEndian.AppendUint32(nil, lz4FrameMagic), flags, 0x40)
		b = binary.LittleEndian.AppendUint32(append(b, byte(xxh32(b[4:])>>8)), kind|uint32(len(block)))
		return append(append(b, block...), 0, 0, 0, 0)
	}
	secret := bytes.Repeat([]byte("secret"), 100)
	back := append([]byte{0x1f, 'x', 100, 0, 20, 0xc0}, "twelve bytes"...) // one literal, then a 39-byte match at distance 100
	for _, flags := range []byte{linked, independent} {
		c := NewCodecs(0)
		if got, err := c.Unpack(LZ4, frame(linked, stored, secret)); err != nil || !bytes.Equal(got, secret) {
			t.Fatalf("%q, %v", got, err)
		}
		if got, err := c.Unpack(LZ4, frame(flags, 0, back)); err == nil {
			t.Errorf("flags %#x: %q", flags, got)
		}
	}
}
