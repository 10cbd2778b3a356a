package compare

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func message(m interface{ AppendTo([]byte) []byte }) []byte {
	b := m.AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-EntryPrefix))
	binary.BigEndian.PutUint32(b[EntryPrefix:], crc32.ChecksumIEEE(b[MagicAt:]))
	return b
}

func TestOldWrappers(t *testing.T) {
	compress := func(data []byte) []byte {
		var b bytes.Buffer
		w := lz4.NewWriter(&b)
		if _, err := w.Write(data); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	value := []byte("v")
	broken := compress(message(&kmsg.MessageV0{Offset: 7, Value: value}))
	broken[6]++ // the header checksum
	for timestamp, entry := range map[int64][]byte{
		-1: message(&kmsg.MessageV0{Offset: 7, Attributes: 3, Value: broken}),
		99: message(&kmsg.MessageV1{Offset: 7, Magic: 1, Attributes: 3 | 8, Timestamp: 99, Value: compress(message(&kmsg.MessageV1{Magic: 1, Timestamp: 5, Value: value}))}),
	} {
		want := checksum(&kgo.Record{Value: value, Timestamp: time.UnixMilli(timestamp), ProducerID: -1, ProducerEpoch: -1}, timestamp > 0)
		if records, next, err := Decode(entry); err != nil || next != 8 || len(records) != 1 || records[0].Checksum != want {
			t.Errorf("format %d: %+v, %d, %v", entry[MagicAt], records, next, err)
		}
	}
}

func TestChecksumCoversEveryField(t *testing.T) {
	x, seen := []byte("x"), map[uint64]bool{checksum(&kgo.Record{}, true): true}
	for _, r := range []kgo.Record{{}, {Key: x}, {Value: x}, {Key: []byte{}}, {Value: []byte{}}, {Timestamp: time.UnixMilli(1)}, {ProducerID: 1}, {ProducerEpoch: 1},
		{Headers: []kgo.RecordHeader{{}}}, {Headers: []kgo.RecordHeader{{Key: "x"}}}, {Headers: []kgo.RecordHeader{{Value: x}}}} {
		if seen[checksum(&r, false)] {
			t.Errorf("%+v has the checksum of another record", r)
		}
		seen[checksum(&r, false)] = true
	}
}
