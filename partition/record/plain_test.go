package record

import (
	"math/rand/v2"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The fast path skipPlain skips only records that Next accepts, and leaves the same state, on valid
// and corrupt batches.
func TestSkipPlainAgreesWithNext(t *testing.T) {
	seed := testtool.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	codecs, skipped := NewCodecs(0), 0
	for range 20_000 {
		records := make([]Record, 1+rnd.IntN(6))
		for i := range records {
			records[i] = Record{Offset: offset(i), Timestamp: 1_500_000_000_000 + rnd.Int64N(1<<(1+rnd.IntN(20)))}
			if rnd.IntN(2) == 0 {
				records[i].Key = make([]byte, rnd.IntN(200))
			}
			if rnd.IntN(5) > 0 {
				records[i].Value = make([]byte, rnd.IntN(20_000>>rnd.IntN(15)))
			}
			if rnd.IntN(8) == 0 {
				records[i].SetHeaders([]Header{{Key: "h", Value: []byte("v")}})
			}
		}
		data, err := codecs.Build(nil, PlainHeader(), records)
		if err != nil {
			t.Fatal(err)
		}
		b := Batch(data)
		if rnd.IntN(2) == 0 {
			b[HeaderSize+rnd.IntN(min(len(b)-HeaderSize, 40))] = byte(rnd.IntN(256))
		}
		keys := rnd.IntN(2) == 0
		fast, err := codecs.Records(b)
		if err != nil {
			continue
		}
		got, want := fast.skipPlain(keys), noTimestamps
		slow, _ := codecs.Records(b)
		for slow.left > fast.left {
			skipped++
			var rec Record
			if more, err := slow.Next(&rec); !more || rec.nHeaders > 0 || keys && rec.Key == nil {
				t.Fatalf("the fast path skipped invalid record %d: %v\n%x", b.Count()-slow.left, err, []byte(b))
			}
			want = want.with(rec.Timestamp)
		}
		if got != want {
			t.Fatalf("timestamps %v, not %v\n%x", got, want, []byte(b))
		}
		if len(slow.d.p) != len(fast.d.p) || slow.last != fast.last {
			t.Fatalf("%d bytes left and last %d, not %d and %d\n%x", len(fast.d.p), fast.last, len(slow.d.p), slow.last, []byte(b))
		}
	}
	if skipped < 20_000 {
		t.Errorf("only %d records took the fast path", skipped)
	}
}

func TestDecodeSmallAgreesWithDecode(t *testing.T) {
	rnd := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	content := pattern(1<<14, func(i int) byte { return byte(i % 5) })
	number := func() int64 { return rnd.Int64N(1 << rnd.IntN(15)) }
	field := func() []byte {
		if rnd.IntN(4) == 0 {
			return nil
		}
		return content[:number()]
	}
	accepted := 0
	for range 20_000 {
		data := appendRecord(nil, &Record{Key: field(), Value: field()}, number(), number()*(1-2*rnd.Int64N(2)))
		data = append(data, 0)[:len(data)-1+rnd.IntN(3)] // truncated, exact, or followed by a byte
		if rnd.IntN(2) == 0 {
			data[rnd.IntN(min(len(data), 12))] = byte(rnd.IntN(256))
		}
		fast := Records{b: content[:HeaderSize], d: decoder{p: data}}
		slow := fast
		got, want := Record{Key: content, Value: content, nHeaders: 1}, Record{}
		delta, ok := fast.decodeSmall(&got)
		if ok {
			accepted++
			if wantDelta, valid := slow.decode(&want); !valid || delta != wantDelta {
				t.Fatalf("%.20x: offset delta %d, want %d (valid: %t)", data, delta, wantDelta, valid)
			}
			must(t, diffRecords([]Record{got}, []Record{want}))
		}
		if len(fast.d.p) != len(slow.d.p) {
			t.Fatalf("%.20x: %d bytes left, want %d", data, len(fast.d.p), len(slow.d.p))
		}
	}
	if accepted < 4000 {
		t.Errorf("only %d records took the fast path", accepted)
	}
}

// BenchmarkPrepareLargeBatch validates 1 MiB of uncompressed 100-byte records.
func BenchmarkPrepareLargeBatch(b *testing.B) {
	records := make([]Record, 9500)
	for i := range records {
		records[i] = Record{Timestamp: testNow + int64(i/1000), Value: make([]byte, 100)}
	}
	batch, codecs := build(b, PlainHeader(), records...), NewCodecs(0)
	b.SetBytes(int64(len(batch)))
	for b.Loop() {
		if _, err := codecs.PrepareProduce(batch, ProduceRules{Version: 9, MaxBatchBytes: 2 << 20, Now: testNow}); err != nil {
			b.Fatal(err)
		}
	}
}
