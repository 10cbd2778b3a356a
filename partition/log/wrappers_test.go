package log

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// resetWrappers empties the cache and shifts the pool's usage, which otherwise depends on when the
// logs of earlier tests are garbage collected.
func resetWrappers(t *testing.T, usage int64) {
	wrapperIdleTimer.Stop()
	wrappers.clear()
	recentBytes.Add(usage)
	t.Cleanup(func() { wrappers.clear(); recentBytes.Add(-usage) })
}

const poolEmpty, poolFull = -1 << 40, 1 << 40

// compressedRun returns offsets 0 to 14 in one batch per codec.
func compressedRun(t *testing.T, tag string) (run []byte) {
	for i, codec := range []record.Codec{record.Gzip, record.Snappy, record.LZ4} {
		b := batch(t, 5, 40, tag, func(h *record.BatchHeader) { h.Codec = codec })
		record.Batch(b).Assign(id.Offset(5*i), 0)
		run = append(run, b...)
	}
	return run
}

func TestWrapperCacheDoesNotChangeConversions(t *testing.T) {
	resetWrappers(t, poolEmpty)
	rnd := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	codecs, cache := record.NewCodecs(0), unopened(nil, "", Config{}).Wrappers()
	runs := [][]byte{compressedRun(t, "a"), compressedRun(t, "b")} // as before and after a truncation
	for range 300 {
		run := runs[rnd.IntN(2)]
		rules := record.DownRules{Magic: int8(rnd.IntN(2)), From: id.Offset(rnd.IntN(16)), UpTo: id.Offset(rnd.IntN(16)), MaxBytes: rnd.IntN(800), AtLeastOne: rnd.IntN(2) == 0}
		want, err := codecs.DownConvert(nil, run, rules)
		must(t, err)
		rules.Cache = cache
		got, err := codecs.DownConvert(nil, run, rules)
		must(t, err)
		if got.Next != want.Next || !bytes.Equal(got.Set, want.Set) {
			t.Fatalf("%+v:\ngot  %x\nwant %x", rules, got, want)
		}
	}
}

func TestWrapperCacheAvoidsRecompression(t *testing.T) {
	resetWrappers(t, poolEmpty)
	codecs, run, first, second := record.NewCodecs(0), compressedRun(t, "a"), unopened(nil, "", Config{}), unopened(nil, "", Config{})
	expect := func(what string, l *Log, want int) {
		t.Helper()
		got := 0
		codecs.BeforeUnpack = func() { got++ }
		_, err := codecs.DownConvert(nil, run, record.DownRules{MaxBytes: 1 << 20, Cache: l.Wrappers()})
		wrapperIdleTimer.Stop()
		if err != nil || got != want {
			t.Errorf("%s: decompressed %d batches, want %d (error: %v)", what, got, want, err)
		}
	}
	expect("first fetch", first, 3)
	expect("second fetch", first, 0)
	expect("another log", second, 3)
	resetWrappers(t, poolFull-poolEmpty)
	expect("first fetch with a full pool", first, 3)
	expect("second fetch with a full pool", first, 3)
}

func TestWrapperCacheEvictsOldestEntries(t *testing.T) {
	resetWrappers(t, poolEmpty)
	chunks := int(MemoryUsage().Size / wrapperPoolDivisor / recentChunk)
	for size, capacity := range map[int]int{30: chunks * wrappersPerChunk, recentChunk / 2: chunks * 2, recentChunk + 1: 0} {
		var cache wrapperCache
		key := func(i int) wrapperKey { return wrapperKey{header: [record.HeaderSize]byte{byte(i), byte(i >> 8)}} }
		puts := max(2*capacity, 1)
		for i := range puts {
			cache.put(key(i), bytes.Repeat([]byte{byte(i)}, size))
		}
		for i := range puts {
			var want []byte
			if i >= puts-capacity {
				want = bytes.Repeat([]byte{byte(i)}, size)
			}
			if got := cache.append(nil, key(i)); !bytes.Equal(got, want) {
				t.Fatalf("entry %d of %d: got %d bytes %.4x, want %d bytes %.4x", i, puts, len(got), got, len(want), want)
			}
		}
	}
}

func TestWrapperIsCachedOnce(t *testing.T) {
	ensureFreeCache(t)
	resetWrappers(t, 0)
	wrappers.put(wrapperKey{}, []byte("first"))
	wrappers.put(wrapperKey{}, []byte("again"))
	wantEqual(t, "wrapper", string(wrappers.append(nil, wrapperKey{})), "first")
}

func TestSentWrappersAreAdmittedOnlyShortlyAfterAFetch(t *testing.T) {
	fetched, other := unopened(nil, "", Config{}), unopened(nil, "", Config{})
	wantEqual(t, "before a fetch", fetched.Wrappers().AdmitSent(1), false)
	for range 2 {
		fetched.Wrappers().ExpectSent()
		wantEqual(t, "another log", other.Wrappers().AdmitSent(1), false)
		wantEqual(t, "most of the allowance", fetched.Wrappers().AdmitSent(sentWrapperAllowance-1), true)
		wantEqual(t, "its last byte", fetched.Wrappers().AdmitSent(1), true)
		wantEqual(t, "beyond it", fetched.Wrappers().AdmitSent(1), false)
	}
}
