package record

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// compressibleBatch builds a transactional batch of 20 records of about 2 KB each.
func compressibleBatch(t *testing.T, c *Codecs, codec Codec) Batch {
	t.Helper()
	random := rand.New(rand.NewPCG(1, 2))
	records := make([]Record, 20)
	for i := range records {
		records[i] = Record{Offset: offset(i), Timestamp: int64(1000 + i), Key: []byte{byte(i)}}
		records[i].SetHeaders([]Header{{"h", nil}})
		for range 100 {
			records[i].Value = fmt.Appendf(records[i].Value, `{"user":%d,"n":%d}`, random.IntN(200), random.IntN(20))
		}
	}
	b, err := c.Build(nil, BatchHeader{Codec: codec, LeaderEpoch: -1, ProducerID: 7, ProducerEpoch: 2, BaseSequence: 40, Transactional: true}, records)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestRecompressionChangesOnlyTheCodec(t *testing.T) {
	c := NewCodecs(0)
	for from := None; from <= Zstd; from++ {
		for to := None; to <= Zstd; to++ {
			rules := ProduceRules{Version: 7, MaxBatchBytes: 1 << 20, Compression: Compression{Enforced: true, Codec: to}}
			got, err := c.PrepareProduce(compressibleBatch(t, c, from), rules)
			if err != nil || !bytes.Equal(got.Batches, compressibleBatch(t, c, to)) {
				t.Errorf("%v to %v: the result differs from a batch built with %v (error %v)", from, to, to, err)
			}
		}
	}
}

func TestCompressionLevels(t *testing.T) {
	c := NewCodecs(0)
	plain := compressibleBatch(t, c, None)
	for codec, levels := range map[Codec][]int{Gzip: {1, 9, -1}, LZ4: {9, 17, 1}, Zstd: {-131072, 22, 0}} {
		var sizes []int
		for _, level := range levels {
			got, err := c.PrepareProduce(slices.Clone(plain), ProduceRules{Version: 7, MaxBatchBytes: 1 << 20, Compression: Compression{true, codec, level}})
			if err != nil {
				t.Fatalf("%v level %d: %v", codec, level, err)
			}
			if body, err := c.Unpack(codec, got.Batches[HeaderSize:]); err != nil || !bytes.Equal(body, plain[HeaderSize:]) {
				t.Errorf("%v level %d does not round-trip: %v", codec, level, err)
			}
			sizes = append(sizes, len(got.Batches))
		}
		if sizes[1] >= sizes[0] {
			t.Errorf("%v: levels %v give sizes %v; the second should be below the first", codec, levels, sizes)
		}
	}
}

// A batch that is too large is prepared a second time with a higher decompression limit, so the payload must be left intact.
func TestSizeLimitAppliesAfterRecompression(t *testing.T) {
	c := NewCodecs(0)
	b := compressibleBatch(t, c, Gzip)
	for range 2 {
		_, err := c.PrepareProduce(b, ProduceRules{Version: 7, MaxBatchBytes: len(b), TimestampType: LogAppendTime, Now: 1, Compression: Compression{Enforced: true}})
		if !errors.Is(err, ErrTooLarge) {
			t.Fatalf("got %v, want ErrTooLarge", err)
		}
	}
}

func TestDecompressedRecordLimit(t *testing.T) {
	c := NewCodecs(0)
	for _, tc := range []struct {
		codec Codec
		limit int
		want  error
	}{{Gzip, 1000, ErrInvalidRecord}, {Gzip, 3000, nil}, {None, 1000, nil}} {
		_, err := c.PrepareProduce(compressibleBatch(t, c, tc.codec), ProduceRules{Version: 7, MaxBatchBytes: 1 << 20, MaxRecordBytes: tc.limit})
		if !errors.Is(err, tc.want) {
			t.Errorf("%v, limit %d: got %v, want %v", tc.codec, tc.limit, err, tc.want)
		}
	}
}

func TestOldMessageFormatsGetTheTopicCodec(t *testing.T) {
	c := NewCodecs(0)
	for magic := range int8(2) {
		old, err := c.DownConvert(nil, compressibleBatch(t, c, Snappy), DownRules{Magic: magic, MaxBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		for to := None; to <= Zstd; to++ {
			got, err := c.PrepareProduce(old.Set, ProduceRules{Version: 2, MaxBatchBytes: 1 << 20, Compression: Compression{Enforced: true, Codec: to}})
			if err != nil || got.Records != 20 || Batch(got.Batches).Codec() != to {
				t.Errorf("magic %d to %v: wrong codec or count (%d records, error %v)", magic, to, got.Records, err)
			}
		}
	}
}

// The numbered levels of the library find few of the long matches in such text.
func TestHigherLZ4LevelsCompressTextOfFewSymbols(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var text []byte
	for len(text) < 64<<10 {
		text = append(text, []string{"true, ", "false, "}[r.IntN(2)]...)
	}
	c := NewCodecs(0)
	size := func(level int) int {
		packed, err := c.lz4(nil, level, 2, text)
		must(t, err)
		return len(packed)
	}
	for _, level := range []int{1, 8, 10, 12, 17} {
		if got, fast := size(level), size(9); got > fast/3 {
			t.Errorf("level %d gives %d bytes, and the fast compressor %d", level, got, fast)
		}
	}
}
