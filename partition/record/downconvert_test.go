package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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

// csv returns about size bytes that gzip compresses to a quarter.
func csv(size int) (text []byte) {
	rnd := rand.New(rand.NewPCG(1, 0))
	for i := 0; len(text) < size; i++ {
		text = fmt.Appendf(text, "%d,host%02d,cpu.user,%d\n", rnd.IntN(1e6), i%50, rnd.IntN(1000))
	}
	return text[:size]
}

func batchOfValue(t *testing.T, codec Codec, value []byte) []byte {
	b, err := NewCodecs(0).Build(nil, headerWith(codec), []Record{{Value: value}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func convertAll(t *testing.T, batches []byte, rules DownRules) []byte {
	down, err := NewCodecs(0).DownConvert(nil, batches, rules)
	if err != nil {
		t.Fatal(err)
	}
	return down.Set
}

func TestFastestGzipLevelIsUsedOnlyWhereSizeDoesNotMatter(t *testing.T) {
	const extraFlagsAt, fastest = msgOverheadV0 + 8, 4 // RFC 1952, 2.3.1
	const largest = fastGzipMaxInput - msgOverheadV0
	incompressible := make([]byte, largest)
	_, _ = rand.NewChaCha8([32]byte{}).Read(incompressible) // never fails
	roomy := DownRules{MaxBytes: fastGzipMinFetch, Transient: true}
	for name, tc := range map[string]struct {
		codec Codec
		value []byte
		rules DownRules
		fast  bool
	}{
		"largest input":          {Gzip, csv(largest), roomy, true},
		"incompressible":         {Gzip, incompressible, roomy, true},
		"larger input":           {Gzip, csv(largest + 1), roomy, false},
		"compresses very well":   {Gzip, bytes.Repeat(csv(1000), 10), roomy, false},
		"smaller fetch":          {Gzip, csv(1000), DownRules{MaxBytes: fastGzipMinFetch - 1, Transient: true}, false},
		"stored by a rollback":   {Gzip, csv(1000), DownRules{MaxBytes: fastGzipMinFetch}, false},
		"level 1 of LZ4 is slow": {LZ4, csv(10_000), roomy, false},
	} {
		b := batchOfValue(t, tc.codec, tc.value)
		set := convertAll(t, b, tc.rules)
		var got []byte
		err := NewCodecs(0).MessageSet(set, func(r *Record) error {
			got = bytes.Clone(r.Value)
			return nil
		})
		switch {
		case err != nil || !bytes.Equal(got, tc.value):
			t.Errorf("%s: the value has changed: %v", name, err)
		case tc.fast && set[extraFlagsAt] != fastest:
			t.Errorf("%s: not compressed at the fastest level", name)
		case !tc.fast && !bytes.Equal(set, convertAll(t, b, DownRules{MaxBytes: math.MaxInt32})):
			t.Errorf("%s: not compressed at the default level", name)
		}
	}
}

// wrapperMap is a WrapperCache for one batch.
type wrapperMap map[int8][]byte

func (m wrapperMap) Append(dst []byte, _ Batch, magic int8) []byte { return append(dst, m[magic]...) }
func (m wrapperMap) Put(_ Batch, magic int8, wrapper []byte)       { m[magic] = bytes.Clone(wrapper) }

// An old consumer stops at a message that fits its fetch size only when it is compressed.
func TestMessageThatFitsAtTheDefaultLevelIsSentWhole(t *testing.T) {
	for _, size := range []int{200 << 10, 2 << 20} {
		b := batchOfValue(t, Gzip, csv(size))
		want := convertAll(t, b, DownRules{MaxBytes: math.MaxInt32})
		cache := wrapperMap{}
		convertAll(t, b, DownRules{MaxBytes: math.MaxInt32, Transient: true, Cache: cache}) // for another group
		got := convertAll(t, b, DownRules{MaxBytes: len(want), Transient: true, Cache: cache})
		if !bytes.Equal(got, want) {
			t.Errorf("a message of %d bytes was not sent in a wrapper of %d", size, len(want))
		}
	}
}

func TestConversionPassesItsLimitUntilItHasAMessage(t *testing.T) {
	compacted := Batch(batchOfValue(t, Snappy, make([]byte, maxConvertedBytes)))
	binary.BigEndian.PutUint32(compacted[atLastDelta:], 5) // the records at offsets 1 to 5 are gone
	compacted.seal()
	next := storedEntries(t, 6, 1, 2, PlainHeader())
	rules := DownRules{From: 3, MaxBytes: 1 << 20}
	got := convertAll(t, slices.Concat([]byte(compacted), next), rules)
	if len(got) == 0 || !bytes.Equal(got, convertAll(t, next, rules)) {
		t.Errorf("got %x, want the message at offset 6", got)
	}
}

func TestBacklogOfSingleMessagesIsConvertedWithoutAllocating(t *testing.T) {
	var backlog []byte
	for i := range 100 {
		backlog = append(backlog, storedEntries(t, offset(i), 1, 2, PlainHeader())...)
	}
	c, buf := NewCodecs(0), make([]byte, 0, 1<<20)
	allocations := testing.AllocsPerRun(10, func() {
		down, err := c.DownConvert(buf, backlog, DownRules{MaxBytes: cap(buf)})
		if err != nil || down.Next != 100 {
			t.Fatalf("converted up to offset %d: %v", down.Next, err)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestConversionReportsAWrongRecordCount(t *testing.T) {
	for name, count := range map[string]uint32{"bytes after the last record": 1, "missing record": 3} {
		b := build(t, PlainHeader(), Record{Value: csv(20)}, Record{Value: csv(20)})
		binary.BigEndian.PutUint32(b[atCount:], count)
		binary.BigEndian.PutUint32(b[atLastDelta:], count-1)
		b.seal()
		if _, err := NewCodecs(0).DownConvert(nil, b, DownRules{MaxBytes: 1 << 20}); !errors.Is(err, ErrInvalidRecord) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
