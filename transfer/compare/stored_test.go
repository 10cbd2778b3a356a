package compare

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// An entry that the import accepts and the comparison decodes differently would fail a switch after its commit.
func TestWhateverTheImportAcceptsEqualsItsCopy(t *testing.T) {
	codecs := record.NewCodecs(0)
	accepted := 0
	compare := func(entry []byte) {
		converted, err := codecs.UpConvert(nil, entry, 0)
		if err != nil {
			return
		}
		accepted++
		got, gotNext, err := Decode(entry)
		want, wantNext, _ := Decode(converted)
		if err != nil || len(got) == 0 || gotNext != wantNext || !reflect.DeepEqual(got, want) {
			t.Errorf("%x is decoded as %+v (%v), and its copy as %+v", entry, got, err, want)
		}
	}
	for _, magic := range []int8{0, 1} {
		for attributes := range 256 {
			plain := messageset.Message(10, magic, int8(attributes), []byte("a"))
			compare(plain)
			for _, outer := range []int8{0, 1} {
				compare(messageset.Message(10, outer, 1, messageset.Gzip(plain)))
				compare(messageset.Message(10, outer, int8(attributes), messageset.Gzip(messageset.Message(10, magic, 0, nil))))
			}
		}
		for codec := record.Gzip; codec <= record.LZ4; codec++ {
			down, err := codecs.DownConvert(nil, batchOf(t, codec), record.DownRules{Magic: magic, MaxBytes: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			packed := slices.Concat(down.Set[MinEntry+8*magic:], make([]byte, 30))
			for size := range packed {
				compare(messageset.Message(11, magic, int8(codec), packed[:size]))
			}
		}
	}
	if accepted < 300 {
		t.Errorf("only %d entries were compared", accepted)
	}
}

func TestDamagedWrapperIsNotDecoded(t *testing.T) {
	for _, magic := range []int8{0, 1} {
		records, _, err := Decode(messageset.Damaged(10, magic))
		if err == nil {
			t.Errorf("format %d: got %+v", magic, records)
		}
	}
}

func batchOf(t *testing.T, codec record.Codec) []byte {
	h := record.PlainHeader()
	h.Codec = codec
	b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Offset: 10, Value: []byte("a")}, {Offset: 11, Value: []byte("b")}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestBatchWithAValidChecksumIsAlwaysComparable(t *testing.T) {
	decode := func(b []byte) []Record {
		const checksumAt = MagicAt + 1
		b = bytes.Clone(b)
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-EntryPrefix))
		binary.BigEndian.PutUint32(b[checksumAt:], crc32.Checksum(b[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
		records, next, err := Decode(b)
		if err != nil || next != 12 || len(records) == 0 {
			t.Fatalf("%x: got %+v, %d, %v", b, records, next, err)
		}
		return records
	}
	gzipped, plain := batchOf(t, record.Gzip), batchOf(t, record.None)
	if got := decode(append(bytes.Clone(gzipped), 0)); !reflect.DeepEqual(got, decode(plain)) {
		t.Errorf("with a byte after its gzip stream, a batch has the records %+v", got)
	}
	for _, damaged := range [][]byte{gzipped[:record.HeaderSize+15], plain[:len(plain)-1]} {
		if !reflect.DeepEqual(decode(damaged), decode(damaged)) || reflect.DeepEqual(decode(damaged), decode(damaged[:len(damaged)-1])) {
			t.Errorf("%x is not compared by its bytes", damaged)
		}
	}
	plain[len(plain)-2]++
	_, _, err := Decode(plain)
	if err == nil {
		t.Error("a wrong checksum was accepted")
	}
}
