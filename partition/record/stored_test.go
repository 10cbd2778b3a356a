package record

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/pierrec/lz4/v4"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// oddMessage is a malformed stored message, and its records or "refused".
type oddMessage struct {
	name string
	set  []byte
	want string
}

func oddMessages(t *testing.T) []oddMessage {
	plain := func(magic int8, offset int64, value string) []byte {
		return appendMessage(nil, &message{offset: offset, magic: magic, timestamp: 5, value: []byte(value)})
	}
	pack := func(codec Codec, inner ...[]byte) []byte {
		packed, err := NewCodecs(0).compress(nil, codec, 1, slices.Concat(inner...))
		if err != nil {
			t.Fatal(err)
		}
		return packed
	}
	wrap := func(magic int8, offset int64, codec Codec, value ...[]byte) []byte {
		return appendMessage(nil, &message{offset: offset, magic: magic, codec: codec, timestamp: 5, value: slices.Concat(value...)})
	}
	resealed := func(m []byte) []byte {
		binary.BigEndian.PutUint32(m[atLength:], uint32(len(m)-PrefixSize))
		binary.BigEndian.PutUint32(m[atMsgCRC:], crc32.ChecksumIEEE(m[atMsgMagic:]))
		return m
	}
	changed := func(p []byte, at int, bits byte) []byte {
		p = bytes.Clone(p)
		p[at] ^= bits
		return p
	}
	a, b := plain(1, 0, "a"), plain(1, 1, "b")
	gzipped, snappy, lz4 := pack(Gzip, a, b), pack(Snappy, a, b), pack(LZ4, a, b)
	lz4WithSum := changed(lz4, 4, 0x04)
	lz4WithSum[6] = byte(xxh32(lz4WithSum[4:6]) >> 8)
	const both, lastByteOfKeyLength = "10@5=a;11@5=b;", 21
	return []oddMessage{
		{"magic 0 inside magic 1", wrap(1, 11, Gzip, pack(Gzip, plain(0, 0, "a"), plain(0, 1, "b"))), "10@-1=a;11@-1=b;"},
		{"magic 1 inside magic 0", wrap(0, 11, Gzip, pack(Gzip, plain(1, 10, "a"), plain(1, 11, "b"))), both},
		{"wrapper at offset 0", wrap(1, 0, Gzip, gzipped), "0@5=a;1@5=b;"},
		{"incomplete inner message", wrap(1, 11, Gzip, pack(Gzip, a, b, b[:20])), both},
		{"incomplete inner prefix", wrap(1, 11, Gzip, pack(Gzip, a, b, b[:5])), both},
		{"bytes after the value", resealed(append(plain(0, 3, "a"), 0)), "3@-1=a;"},
		{"key length of -2", resealed(changed(plain(0, 3, "a"), lastByteOfKeyLength, 1)), "3@-1=a;"},
		{"few bytes after gzip", wrap(1, 11, Gzip, gzipped, make([]byte, 3)), both},
		{"many bytes after gzip", wrap(1, 11, Gzip, gzipped, make([]byte, 30)), both},
		{"two snappy streams", wrap(1, 11, Snappy, pack(Snappy, a), pack(Snappy, b)), both},
		{"bytes after snappy", wrap(1, 11, Snappy, snappy, make([]byte, 3)), both},
		{"bytes after lz4", wrap(1, 11, LZ4, lz4, []byte("leftover")), both},
		{"wrong lz4 content checksum", wrap(1, 11, LZ4, lz4WithSum, make([]byte, 4)), both},

		{"wrong outer checksum", changed(wrap(1, 11, Gzip, gzipped), atMsgCRC, 1), "refused"},
		{"wrong inner checksum", wrap(1, 11, Gzip, pack(Gzip, a, changed(b, atMsgCRC, 1))), "refused"},
		{"changed value in snappy", wrap(0, 1, Snappy, pack(Snappy, changed(plain(0, 1, "a"), msgOverheadV0, 1))), "refused"},
		{"changed value in lz4", wrap(1, 11, LZ4, pack(LZ4, changed(a, msgOverheadV1, 1), b)), "refused"},
		{"truncated second gzip member", wrap(1, 11, Gzip, gzipped, gzipped[:len(gzipped)-12]), "refused"},
		{"lz4 without its end mark", wrap(1, 11, LZ4, lz4[:len(lz4)-4]), "refused"},
		{"zstd", wrap(1, 11, Zstd, pack(Zstd, a, b)), "refused"},
		{"wrong gzip checksum", wrap(1, 11, Gzip, changed(gzipped, len(gzipped)-6, 1)), "refused"},
		{"not gzip", wrap(1, 11, Gzip, a), "refused"},
		{"truncated snappy", wrap(1, 11, Snappy, snappy[:len(snappy)-1]), "refused"},
		{"truncated lz4", wrap(1, 11, LZ4, lz4[:len(lz4)-6]), "refused"},
		{"no inner message", wrap(1, 11, Gzip, pack(Gzip, a[:5])), "refused"},
		{"wrapper inside a wrapper", wrap(1, 11, Gzip, pack(Gzip, wrap(1, 1, Gzip, gzipped))), "refused"},
		{"value beyond the message", resealed(plain(0, 3, "abc")[:27]), "refused"},
	}
}

func describeBatch(b Batch) (text string) {
	records, err := NewCodecs(0).Records(b)
	for more := err == nil; more; {
		var rec Record
		more, err = records.Next(&rec)
		if more {
			text += fmt.Sprintf("%d@%d=%s;", rec.Offset, rec.Timestamp, rec.Value)
		}
	}
	if err != nil {
		return "refused"
	}
	return text
}

func TestStoredMessagesAreReadAsKafkaReadsThem(t *testing.T) {
	all := oddMessages(t)
	var questions []string
	for _, m := range all {
		got := "refused"
		b, err := NewCodecs(0).UpConvert(nil, m.set, 0)
		if err == nil {
			got = describeBatch(b)
		}
		if got != m.want {
			t.Errorf("%s: %s (%v), want %s", m.name, got, err, m.want)
		}
		if errors.Is(err, ErrInvalidRecord) != (err != nil && m.name != "wrong outer checksum") {
			t.Errorf("%s: %v does not show whether the message's own checksum is valid", m.name, err)
		}
		questions = append(questions, hex.EncodeToString(m.set))
	}
	for i, kafka := range testtool.AskJava(t, testtool.Kafka111, "testdata/Read.java", questions) {
		if kafka != all[i].want {
			t.Errorf("%s: Kafka reads %s, not %s", all[i].name, kafka, all[i].want)
		}
	}
}

// Kafka's reader ignores an incomplete inner message, so it accepts a snappy stream that ends between two blocks.
func TestTruncatedWrappersAreReadAsKafkaReadsThem(t *testing.T) {
	const gzipTrailer = 8
	var inner []byte
	for i := range 70 { // several blocks of each codec
		inner = appendMessage(inner, &message{offset: int64(i), magic: 1, timestamp: 5, key: make([]byte, 1000)})
	}
	c := NewCodecs(0)
	var names, questions, ours []string
	for codec := Gzip; codec <= LZ4; codec++ {
		packed, err := c.compress(nil, codec, 1, inner)
		if err != nil {
			t.Fatal(err)
		}
		for size := range len(packed) + 1 {
			set := appendMessage(nil, &message{offset: 1069, magic: 1, codec: codec, timestamp: 5, value: packed[:size]})
			got := "refused"
			b, err := c.UpConvert(nil, set, 0)
			if err == nil {
				got = describeBatch(b)
			}
			// Kafka 1.1.1 refuses this, but the consumers of 0.9 and 0.10 read all of it.
			if lacksOnlyTrailer := codec == Gzip && size >= len(packed)-gzipTrailer; lacksOnlyTrailer {
				set = appendMessage(nil, &message{offset: 1069, magic: 1, codec: codec, timestamp: 5, value: packed})
			}
			names = append(names, fmt.Sprintf("%d of %d bytes of %v", size, len(packed), codec))
			questions = append(questions, hex.EncodeToString(set))
			ours = append(ours, got)
		}
	}
	for i, kafka := range testtool.AskJava(t, testtool.Kafka111, "testdata/Read.java", questions) {
		if kafka != ours[i] {
			t.Errorf("%s: Kafka reads %.30s, not %.30s", names[i], kafka, ours[i])
		}
	}
}

// Kafka reads only the first frame, and gives its last record the wrapper's offset.
func TestSecondLZ4FrameIsRefused(t *testing.T) {
	for _, withChecksum := range []bool{false, true} {
		var frames bytes.Buffer
		for i := range int64(2) {
			w := lz4.NewWriter(&frames)
			err := w.Apply(lz4.ChecksumOption(withChecksum))
			_, errWrite := w.Write(appendMessage(nil, &message{offset: i, magic: 1}))
			if err := errors.Join(err, errWrite, w.Close()); err != nil {
				t.Fatal(err)
			}
		}
		_, err := NewCodecs(0).UpConvert(nil, appendMessage(nil, &message{offset: 11, magic: 1, codec: LZ4, value: frames.Bytes()}), 0)
		if !errors.Is(err, ErrInvalidRecord) {
			t.Errorf("content checksum %t: got %v", withChecksum, err)
		}
	}
}

func TestEmptySecondLZ4FrameIsIgnored(t *testing.T) {
	var frames bytes.Buffer
	var converted [][]byte
	for _, content := range [][]byte{appendMessage(nil, &message{magic: 1, value: []byte("v")}), nil} {
		w := lz4.NewWriter(&frames)
		_, errWrite := w.Write(content)
		errClose := w.Close()
		batch, err := NewCodecs(0).UpConvert(nil, appendMessage(nil, &message{offset: 11, magic: 1, codec: LZ4, value: frames.Bytes()}), 0)
		if err := errors.Join(err, errWrite, errClose); err != nil {
			t.Fatal(err)
		}
		converted = append(converted, batch)
	}
	if !bytes.Equal(converted[0], converted[1]) {
		t.Errorf("got %x, want %x", converted[1], converted[0])
	}
}

func TestImportedMessagesConvertAsAtTheirImport(t *testing.T) {
	for _, m := range oddMessages(t) {
		want, refused := NewCodecs(0).UpConvert(nil, m.set, 0)
		got, err := NewCodecs(0).UpConvertImported(nil, m.set, 0)
		if refused == nil && !bytes.Equal(got, want) {
			t.Errorf("%s: got %x (%v), want %x", m.name, got, err, want)
		}
	}
}

func TestProducersMaySendOnlyTheHarmlessFaultsOfALog(t *testing.T) {
	// Kafka 1.1.1 refuses the first two from a producer. With the third it drops a record.
	onlyInLogs := []string{"magic 0 inside magic 1", "magic 1 inside magic 0", "incomplete inner message"}
	for _, m := range oddMessages(t) {
		p, err := NewCodecs(0).PrepareProduce(m.set, ProduceRules{Version: 2, MaxBatchBytes: 1 << 20})
		if m.want == "refused" || slices.Contains(onlyInLogs, m.name) {
			if err == nil {
				t.Errorf("%s was accepted", m.name)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", m.name, err)
			continue
		}
		want := strings.NewReplacer("10@", "0@", "11@", "1@", "3@", "0@").Replace(m.want) // the broker assigns the offsets
		if got := describeBatch(p.Batches); got != want {
			t.Errorf("%s: got %s, want %s", m.name, got, want)
		}
	}
}

func TestStoredBatchMayHaveLooseFraming(t *testing.T) {
	h := PlainHeader()
	h.Codec = Gzip
	built, err := NewCodecs(0).Build(nil, h, []Record{{Timestamp: 5, Value: bytes.Repeat([]byte("a"), 100)}})
	if err != nil {
		t.Fatal(err)
	}
	const gzipTrailer = 8
	for _, b := range []Batch{append(bytes.Clone(built), 0), bytes.Clone(built[:len(built)-gzipTrailer])} {
		binary.BigEndian.PutUint32(b[atLength:], uint32(len(b)-PrefixSize))
		b.seal()
		if got := describeBatch(b); got != describeBatch(built) {
			t.Errorf("%d bytes are read as %s", len(b), got)
		}
		p, err := NewCodecs(0).PrepareProduce(b, ProduceRules{Version: 3, MaxBatchBytes: 1 << 20, Deep: true})
		if !bytes.Equal(p.Batches, built) {
			t.Errorf("%d produced bytes become %x (%v), want %x", len(b), p.Batches, err, built)
		}
		_, err = NewCodecs(106).Records(b)
		if err == nil {
			t.Errorf("%d bytes escape the limit on the decompressed size", len(b))
		}
	}
}
