package record

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// storedEntries returns count records from base on, as Kafka stores them with a magic and a codec.
func storedEntries(t *testing.T, base id.Offset, count int, magic int8, h BatchHeader) []byte {
	t.Helper()
	var records []Record
	for offset := base; offset < base+id.Offset(count); offset++ {
		records = append(records, Record{Offset: offset, Timestamp: 1000 - int64(offset), Value: fmt.Appendf(nil, "%40d", offset)})
	}
	c := NewCodecs(0)
	b, err := c.Build(nil, h, records)
	if err != nil {
		t.Fatal(err)
	}
	if magic == 2 {
		return b
	}
	down, err := c.DownConvert(nil, b, DownRules{Magic: magic, MaxBytes: math.MaxInt32})
	if err != nil {
		t.Fatal(err)
	}
	return down.Set
}

func headerWith(codec Codec) BatchHeader {
	h := PlainHeader()
	h.Codec = codec
	return h
}

func TestStoredEntriesConvertAsTheirBatchesDo(t *testing.T) {
	rnd := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	c := NewCodecs(0)
	var entries, batches []byte
	const base, perEntry = 100, 3
	end := id.Offset(base)
	for _, i := range rnd.Perm(3 * 4 * 2) {
		magic := int8(i % 3)
		h := headerWith(Codec(i / 3 % 4))
		h.TimestampType, h.AppendTime = TimestampType(i/12), 77
		entry := storedEntries(t, end, perEntry, magic, h)
		entries = append(entries, entry...)
		end += perEntry
		if magic < 2 {
			var err error
			entry, err = c.UpConvert(nil, entry, 0)
			if err != nil {
				t.Fatal(err)
			}
		}
		batches = append(batches, entry...)
	}
	for range 300 {
		offset := func() id.Offset { return base + id.Offset(rnd.Int64N(int64(end-base+1))) }
		rules := DownRules{Magic: int8(rnd.IntN(2)), From: offset(), UpTo: offset(), MaxBytes: rnd.IntN(1 << rnd.IntN(14)), AtLeastOne: rnd.IntN(2) == 0}
		want, wantErr := c.DownConvert(nil, batches, rules)
		got, err := c.DownConvertStored(nil, entries, base, rules)
		if wantErr != nil || err != nil || got.Next != want.Next || !bytes.Equal(got.Set, want.Set) {
			t.Fatalf("%+v:\ngot  %x, %v\nwant %x, %v", rules, got, err, want, wantErr)
		}
	}
}

func TestStoredWrapperIsDecompressedOnce(t *testing.T) {
	c := NewCodecs(0)
	decompressed := 0
	c.BeforeUnpack = func() { decompressed++ }
	_, err := c.DownConvertStored(nil, storedEntries(t, 5, 3, 1, headerWith(Gzip)), 5, DownRules{MaxBytes: 1 << 20})
	if err != nil || decompressed != 1 {
		t.Errorf("decompressed %d times: %v", decompressed, err)
	}
}

func TestInvalidStoredEntriesAreNotConverted(t *testing.T) {
	wrapper := func(base id.Offset) []byte { return storedEntries(t, base, 3, 1, headerWith(Snappy)) }
	flipped := wrapper(5)
	flipped[len(flipped)-1]++
	for name, entries := range map[string][]byte{
		"first offset too high": wrapper(6),
		"first offset too low":  wrapper(4),
		"gap":                   slices.Concat(wrapper(5), wrapper(9)),
		"overlap":               slices.Concat(wrapper(5), wrapper(7)),
		"wrong checksum":        flipped,
		"incomplete header":     wrapper(5)[:10],
	} {
		_, err := NewCodecs(0).DownConvertStored(nil, entries, 5, DownRules{MaxBytes: 1 << 20})
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyTransientGzipUsesAnotherLevel(t *testing.T) {
	const extraFlagsAt, fastest = 8, 4 // RFC 1952, 2.3.1
	for codec := Gzip; codec <= LZ4; codec++ {
		b := storedEntries(t, 0, 500, 2, headerWith(codec))
		values := map[bool][]byte{}
		unpacked := map[bool]string{}
		for _, transient := range []bool{false, true} {
			down, err := NewCodecs(0).DownConvert(nil, b, DownRules{Magic: 1, MaxBytes: 1 << 20, Transient: transient})
			batch, upErr := NewCodecs(0).UpConvert(nil, down.Set, 0)
			if err != nil || upErr != nil {
				t.Fatal(err, upErr)
			}
			values[transient] = down.Set[msgOverheadV1:]
			unpacked[transient] = describeBatch(batch)
		}
		switch {
		case unpacked[true] != describeBatch(b) || unpacked[false] != describeBatch(b):
			t.Errorf("%v: the records have changed", codec)
		case codec != Gzip && !bytes.Equal(values[true], values[false]):
			t.Errorf("%v: the level has changed", codec)
		case codec == Gzip && (values[true][extraFlagsAt] != fastest || values[false][extraFlagsAt] == fastest):
			t.Errorf("gzip has the flags %d if transient, and otherwise %d", values[true][extraFlagsAt], values[false][extraFlagsAt])
		}
	}
}
