package record

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

// The tests of this file accept what Kafka 1.1.1 was seen to accept, except where it drops a record.

var toleranceRules = ProduceRules{Version: 3, MaxBatchBytes: 1 << 20, Deep: true}

// withDeltas returns a batch of one record for each offset delta, and the batch that a correct client would send.
func withDeltas(t *testing.T, codec Codec, deltas ...int64) (sent, correct Batch) {
	records := make([]Record, len(deltas))
	var body []byte
	for i, delta := range deltas {
		records[i] = Record{Timestamp: testNow - int64(i), Key: []byte{'k'}, Value: []byte{byte(i)}}
		if i == 1 {
			records[i].SetHeaders([]Header{{Key: "h"}})
		}
		body = appendRecord(body, &records[i], delta, -int64(i))
	}
	h := PlainHeader()
	h.Codec, h.ProducerID, h.ProducerEpoch, h.BaseSequence = codec, 7, 1, 40
	correct = build(t, h, records...)
	sent, err := NewCodecs(0).recompress(correct, body, Compression{Codec: codec}, DefaultMaxUnpacked)
	must(t, err)
	return sent, correct
}

var wrongDeltas = [][]int64{{0, 0, 0}, {1, 2, 3}, {2, 1, 0}, {-1, -1, -1}, {0, 1, 100_000}, {1}}

func TestProducedRecordsAreNumberedInOrder(t *testing.T) {
	for _, deltas := range wrongDeltas {
		for codec := None; codec <= LZ4; codec++ {
			for _, topic := range []Compression{{}, {Enforced: true, Codec: Gzip}} {
				rules := toleranceRules
				rules.Compression = topic
				sent, correct := withDeltas(t, codec, deltas...)
				want, err := NewCodecs(0).PrepareProduce(correct, rules)
				must(t, err)
				got, err := NewCodecs(0).PrepareProduce(sent, rules)
				if !bytes.Equal(got.Batches, want.Batches) || got.Records != len(deltas) {
					t.Errorf("deltas %v, %v, topic %v: got %x (%v), want %x", deltas, codec, topic, got.Batches, err, want.Batches)
				}
			}
		}
	}
}

func TestRenumberingMayExceedTheSizeLimit(t *testing.T) {
	sent, correct := withDeltas(t, None, make([]int64, 200)...)
	rules := toleranceRules
	rules.MaxBatchBytes = len(sent)
	got, err := NewCodecs(0).PrepareProduce(sent, rules)
	if len(correct) <= len(sent) || !bytes.Equal(got.Batches, correct) {
		t.Errorf("%d bytes became %d (%v), want %d", len(sent), len(got.Batches), err, len(correct))
	}
}

func TestStoredRecordsAreNumberedInOrder(t *testing.T) {
	for _, deltas := range wrongDeltas {
		stored, correct := withDeltas(t, None, deltas...)
		stored.Assign(50, 3)
		correct.Assign(50, 3)
		if got, want := describeBatch(stored), describeBatch(correct); got != want {
			t.Errorf("deltas %v: read %q, want %q", deltas, got, want)
		}
		filtered, err := NewCodecs(0).Filter(nil, stored, 0, func(*Record) bool { return true })
		if !bytes.Equal(filtered, correct) {
			t.Errorf("deltas %v: filtered to %x (%v), want %x", deltas, filtered, err, correct)
		}
	}
}

// Once compaction has removed a record, a position no longer determines an offset.
func TestWrongDeltasAreRefusedInABatchWithGaps(t *testing.T) {
	for _, deltas := range [][]int64{{0, 0}, {-1, 0}, {0, 3}} {
		b, _ := withDeltas(t, None, deltas...)
		b[atLastDelta+3] = 2
		if got := describeBatch(b); got != "refused" {
			t.Errorf("deltas %v: read %q", deltas, got)
		}
	}
}

func TestPaddingIsIgnored(t *testing.T) {
	batch := build(t, PlainHeader(), Record{Value: []byte("v")})
	messages := set(message{magic: 1, value: []byte("a")}, message{offset: 1, magic: 1, value: []byte("b")})
	text := bytes.Repeat([]byte("leftover"), 5)
	for name, c := range map[string]struct {
		version int16
		with    func(tail []byte) []byte
	}{
		"a batch":            {3, func(tail []byte) []byte { return slices.Concat(batch, tail) }},
		"two batches":        {2, func(tail []byte) []byte { return slices.Concat(batch, batch, tail) }},
		"a set":              {2, func(tail []byte) []byte { return slices.Concat(messages, tail) }},
		"a set in a wrapper": {2, func(tail []byte) []byte { return set(wrap(t, Gzip, message{magic: 1}, slices.Concat(messages, tail))) }},
	} {
		rules := toleranceRules
		rules.Version = c.version
		want, err := NewCodecs(0).PrepareProduce(c.with(nil), rules)
		must(t, err)
		for _, tail := range [][]byte{{0}, make([]byte, PrefixSize-1), text} {
			got, err := NewCodecs(0).PrepareProduce(c.with(tail), rules)
			if !bytes.Equal(got.Batches, want.Batches) {
				t.Errorf("%q after %s: got %x (%v), want %x", tail, name, got.Batches, err, want.Batches)
			}
		}
		for _, tail := range [][]byte{messages[:PrefixSize], messages[:msgOverheadV1], slices.Concat(text, batch)} {
			if _, err := NewCodecs(0).PrepareProduce(c.with(tail), rules); err == nil {
				t.Errorf("%q after %s is dropped, although it may hold a record", tail, name)
			}
		}
	}
	if _, err := NewCodecs(0).PrepareProduce(text[:5], ProduceRules{MaxBatchBytes: 1000}); err == nil {
		t.Error("padding without a message is accepted")
	}
}

// Consumers other than Java's fail on such bytes, so they must not be stored.
func TestBytesAfterAStreamAreNotStored(t *testing.T) {
	for codec := Gzip; codec <= LZ4; codec++ {
		_, correct := withDeltas(t, codec, 0, 1, 2)
		sent := correct.withBody(codec, slices.Concat(correct[HeaderSize:], []byte("end")))
		got, err := NewCodecs(0).PrepareProduce(sent, toleranceRules)
		if !bytes.Equal(got.Batches, correct) {
			t.Errorf("%v: got %x (%v), want %x", codec, got.Batches, err, correct)
		}
	}
}

// Kafka acknowledges such a wrapper, and drops the second member's messages.
func TestGzipMemberAfterStrayBytesIsRefused(t *testing.T) {
	c := NewCodecs(0)
	member, err := c.compress(nil, Gzip, 0, []byte("messages"))
	must(t, err)
	_, _, err = c.decompressProduced(Gzip, 0, slices.Concat(member, []byte{0}, member))
	if !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v, want corruption", err)
	}
	out, _, err := c.decompressProduced(Gzip, 0, slices.Concat(member, member, []byte{0}))
	if string(out) != "messagesmessages" {
		t.Errorf("two members and padding: %q, %v", out, err)
	}
}

func TestOldProduceVersionsTakeSeveralBatches(t *testing.T) {
	rules := toleranceRules
	rules.Version = 2
	two := build(t, PlainHeader(), Record{Value: []byte("a")}, Record{Value: []byte("b")})
	p, err := NewCodecs(0).PrepareProduce(slices.Concat(two, two), rules)
	must(t, err)
	if got := describeBatch(p.Batches[len(two):]); got != "2@0=a;3@0=b;" || p.Records != 4 {
		t.Errorf("%d records, and the second batch has %s", p.Records, got)
	}
	_, idempotent := withDeltas(t, None, 0)
	_, err = NewCodecs(0).PrepareProduce(slices.Concat(two, idempotent), rules)
	if !errors.Is(err, ErrInvalidRecord) {
		t.Errorf("a second batch with a producer ID: %v", err)
	}
}

func TestToleratedPayloadsCannotEvadeTheDecompressionLimit(t *testing.T) {
	const limit = 100_000
	large := bytes.Repeat([]byte("x"), limit*2/3)
	h := PlainHeader()
	h.Codec = Gzip
	rules := toleranceRules
	rules.Version = 2
	for name, one := range map[string][]byte{
		"padded wrappers": set(wrap(t, Gzip, message{}, append(set(message{}), large...))),
		"batches":         build(t, h, Record{Value: large}),
	} {
		_, err := NewCodecs(limit).PrepareProduce(bytes.Clone(one), rules)
		must(t, err)
		_, err = NewCodecs(limit).PrepareProduce(slices.Concat(one, one), rules)
		if !errors.Is(err, ErrTooLarge) {
			t.Errorf("two %s: %v", name, err)
		}
	}
}
