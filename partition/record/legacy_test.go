package record

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
)

func TestMessageCRCIsIndependentOfPadding(t *testing.T) {
	for magic := range int8(2) {
		for size := range 200 {
			dirty := pattern(300, func(i int) byte { return byte(i) | 1 })
			value := pattern(size, func(i int) byte { return byte(i * i) })
			msg := appendMessage(dirty[:3], &message{offset: 1<<62 - 1, magic: magic, value: value})[3:]
			if got, want := binary.BigEndian.Uint32(msg[atMsgCRC:]), crc32.ChecksumIEEE(msg[atMsgMagic:]); got != want {
				t.Fatalf("magic %d, value of %d bytes: CRC %08x, want %08x", magic, size, got, want)
			}
		}
	}
}
