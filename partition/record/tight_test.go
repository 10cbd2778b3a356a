package record

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
)

func limitedRules(maxBytes int) ProduceRules {
	return ProduceRules{Version: 2, MaxBatchBytes: maxBytes}
}

func largest(kind string, codec Codec) []byte {
	return messageset.Document(kind, messageset.Largest[kind][codec])
}

// consume fetches batches as an old consumer does, and returns the values that it gets before it stops.
func consume(t *testing.T, c *Codecs, batches []byte, r DownRules) (values [][]byte) {
	t.Helper()
	for {
		down, err := c.DownConvert(nil, batches, r)
		must(t, err)
		if down.Next == r.From {
			return values
		}
		if len(down.Set) > r.MaxBytes {
			t.Fatalf("%d bytes exceed the fetch size of %d", len(down.Set), r.MaxBytes)
		}
		must(t, c.MessageSet(down.Set, func(rec *Record) error {
			if rec.Offset != id.Offset(len(values)) {
				t.Errorf("record %d has offset %d", len(values), rec.Offset)
			}
			values = append(values, bytes.Clone(rec.Value))
			return nil
		}))
		r.From = down.Next
	}
}

// Kafka stores format 0 here, and serves it unchanged to the consumers of both formats.
func TestLargestMessageOfKafkaIsAcceptedAndDelivered(t *testing.T) {
	c := NewCodecs(0)
	for kind := range messageset.Largest {
		for codec := range Zstd {
			value := largest(kind, codec)
			prepared, err := c.PrepareProduce(messageset.Strongest(0, int8(codec), value), limitedRules(messageset.Limit))
			if err != nil {
				t.Fatalf("%s with %v: %v", kind, codec, err)
			}
			migrated, err := c.UpConvert(nil, messageset.Strongest(0, int8(codec), value), 0)
			must(t, err)
			for magic, batches := range [][]byte{migrated, prepared.Batches} {
				got := consume(t, c, batches, DownRules{Magic: int8(magic), MaxBytes: messageset.Limit})
				if len(got) != 1 || !bytes.Equal(got[0], value) {
					t.Errorf("%s with %v is not delivered in format %d", kind, codec, magic)
				}
			}
		}
	}
}

// Kafka stores a wrapper of format 1 as it arrives, so its size is all that the limits need to cover.
func TestMessageOfAStrongEncoderIsAcceptedAndDelivered(t *testing.T) {
	c := NewCodecs(0)
	for kind := range messageset.Largest {
		for codec := range Zstd {
			value := messageset.Document(kind, 150_000)
			set := messageset.Strongest(1, int8(codec), value)
			prepared, err := c.PrepareProduce(set, limitedRules(len(set)))
			if err != nil {
				t.Fatalf("%s with %v: %v", kind, codec, err)
			}
			got := consume(t, c, prepared.Batches, DownRules{Magic: 1, MaxBytes: len(set)})
			if len(got) != 1 || !bytes.Equal(got[0], value) {
				t.Errorf("%s with %v is not delivered", kind, codec)
			}
			_, err = c.PrepareProduce(set, limitedRules(len(set)-1))
			if !errors.Is(err, ErrTooLarge) {
				t.Errorf("%s with %v, one byte above the limit: %v", kind, codec, err)
			}
		}
	}
}

func TestLargeRecordIsDeliveredFromAnyPlaceInItsBatch(t *testing.T) {
	c := NewCodecs(0)
	for codec := Gzip; codec <= LZ4; codec++ {
		large, small := largest("csv", codec), []byte("small")
		values := [][]byte{large, small, large, large, small}
		batch, err := c.UpConvert(nil, messageset.Strongest(0, int8(codec), values...), 0)
		must(t, err)
		got := consume(t, c, batch, DownRules{MaxBytes: messageset.Limit})
		if !slices.EqualFunc(got, values, bytes.Equal) {
			t.Errorf("%v: %d of %d records are delivered", codec, len(got), len(values))
		}
	}
}

func TestTopicsCodecAcceptsWhatKafkasEncoderFits(t *testing.T) {
	c := NewCodecs(0)
	for _, codec := range []Codec{None, Snappy, LZ4} {
		rules := limitedRules(messageset.Limit)
		rules.Compression = Compression{Enforced: true, Codec: codec}
		value := largest("csv", codec)
		for size, want := range map[int]error{len(value) - 100: nil, len(value) * 3 / 2: ErrTooLarge} {
			old := messageset.Strongest(0, int8(Gzip), messageset.Document("csv", size))
			modern, err := c.UpConvert(nil, old, 0)
			must(t, err)
			for _, payload := range [][]byte{old, modern} {
				_, err := c.PrepareProduce(payload, rules)
				if !errors.Is(err, want) {
					t.Errorf("%d bytes of magic %d with %v: got %v, want %v", size, payload[atMagic], codec, err, want)
				}
			}
		}
	}
}

func TestHowFarTheBatchOfOneMessageMayExceedTheLimit(t *testing.T) {
	rec := Record{Timestamp: NoTimestamp, Value: messageset.Document("random", 10_000)} // no encoder shrinks it
	for _, c := range []struct {
		codec    Codec
		limit    legacyLimit
		accepted bool
	}{
		{None, legacyLimit{maxBytes: 10_026}, true},
		{None, legacyLimit{maxBytes: 10_025, keepsCodec: true}, false},
		{None, legacyLimit{maxBytes: 10_033, magic: 1}, false},
		{LZ4, legacyLimit{maxBytes: 10_030}, true},
		{LZ4, legacyLimit{maxBytes: 9_700}, false},
		{LZ4, legacyLimit{maxBytes: 10_026, keepsCodec: true}, true},
		{LZ4, legacyLimit{maxBytes: 10_025, keepsCodec: true}, false},
		{Zstd, legacyLimit{maxBytes: 10_030}, true},
		{Zstd, legacyLimit{maxBytes: 10_000}, false},
	} {
		_, err := NewCodecs(0).buildWithin(nil, headerWith(c.codec), []Record{rec}, c.limit)
		if (err == nil) != c.accepted {
			t.Errorf("%+v: got %v", c, err)
		}
	}
	_, err := NewCodecs(0).fitRecord(make(Batch, DefaultMaxUnpacked+1), PlainHeader(), rec, legacyLimit{maxBytes: DefaultMaxUnpacked})
	if !errors.Is(err, ErrTooLarge) {
		t.Errorf("a batch that followers cannot fetch got %v", err)
	}
}

// The default encoder cannot refer to the previous copy, which is more than one of its blocks away.
func TestProducersCodecIsTriedHoweverLargeTheDefaultIs(t *testing.T) {
	c := NewCodecs(0)
	value := bytes.Repeat(messageset.Document("random", 40_000), 5)
	set := messageset.Strongest(1, int8(Snappy), value)
	prepared, err := c.PrepareProduce(set, limitedRules(len(set)))
	must(t, err)
	if got := consume(t, c, prepared.Batches, DownRules{MaxBytes: len(set) + xerialHeaderSize}); len(got) != 1 {
		t.Error("the message is not delivered")
	}
}

func TestFormOfAMessageThatDoesNotFit(t *testing.T) {
	c := NewCodecs(0)
	describe := func(kind string, r DownRules) string {
		batch, err := c.UpConvert(nil, messageset.Strongest(1, int8(Gzip), messageset.Document(kind, 10_000)), 0)
		must(t, err)
		r.Magic = 1
		down, err := c.DownConvert(nil, batch, r)
		must(t, err)
		size, magic, err := Peek(down.Set)
		must(t, err)
		return fmt.Sprintf("%v, magic %d, whole %t, next %d", Codec(down.Set[atMsgAttrs]), magic, size == int64(len(down.Set)), down.Next)
	}
	for _, c := range []struct {
		kind  string
		rules DownRules
		want  string
	}{
		{"csv", DownRules{MaxBytes: 100}, "gzip, magic 1, whole false, next 0"},
		{"csv", DownRules{MaxBytes: 100, AtLeastOne: true}, "gzip, magic 1, whole true, next 1"},
		{"csv", DownRules{MaxBytes: 100, AtLeastOne: true, SkipTight: true}, "none, magic 1, whole true, next 1"},
		{"random", DownRules{MaxBytes: 10_033, AtLeastOne: true}, "none, magic 1, whole true, next 1"},
	} {
		if got := describe(c.kind, c.rules); got != c.want {
			t.Errorf("%s with %+v: got %s, want %s", c.kind, c.rules, got, c.want)
		}
	}
}

func TestSmallBlocksHelpDataThatChangesItsAlphabet(t *testing.T) {
	text := messageset.Document("random", 128<<10)
	for i := range text {
		text[i] = text[i]&63 | byte(i>>14&3)<<6
	}
	c := NewCodecs(0)
	tight, err := c.compressTightly(Gzip, 0, text, 0)
	must(t, err)
	got, err := c.Unpack(Gzip, tight)
	if err != nil || !bytes.Equal(got, text) || len(tight) > len(text)*8/10 {
		t.Errorf("%d bytes became %d: %v", len(text), len(tight), err)
	}
}

func TestKafkaReadsTheOutputOfEveryTightEncoder(t *testing.T) {
	value := bytes.Repeat(messageset.Document("base64", 70_000), 2) // a match beyond the usual block size
	var questions []string
	for magic := range int8(2) {
		for codec := Gzip; codec <= LZ4; codec++ {
			for _, encode := range tightEncoders[codec] {
				packed, err := encode(NewCodecs(0), magic, appendMessage(nil, &message{offset: 7, magic: magic, timestamp: NoTimestamp, value: value}))
				must(t, err)
				questions = append(questions, fmt.Sprintf("%x", appendMessage(nil, &message{offset: 7, magic: magic, codec: codec, value: packed})))
			}
		}
	}
	for i, got := range testtool.AskJava(t, testtool.Kafka111, "testdata/Read.java", questions) {
		if got != fmt.Sprintf("7@-1=%s;", value) {
			t.Errorf("Kafka reads message %d as %.40s", i, got)
		}
	}
}

// From 4.2 the library's levels make such data a quarter larger, so that a stored record no longer fits the fetch
// size of an old consumer.
func TestTightLZ4CompressesDataWithFewDistinctBytes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	src := make([]byte, 300_000)
	for i := range src {
		src[i] = "ACGT"[random.IntN(4)]
	}
	got, err := lz4InLargeBlocks(nil, 0, src)
	if limit := len(src) * 40 / 100; err != nil || len(got) > limit {
		t.Errorf("%d bytes, want at most %d: %v", len(got), limit, err)
	}
}
