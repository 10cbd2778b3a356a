package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// scarceMemory is a Memory with a small budget.
type scarceMemory struct {
	t     *testing.T
	some  int // maximum that Some grants
	lent  int
	waits []int // sizes of blocking reservations
	gone  bool
}

func (m *scarceMemory) Some(n int) int { m.lent = min(n, m.some); return m.lent }

func (m *scarceMemory) Whole(_ context.Context, n int) bool {
	if n <= m.lent {
		m.t.Errorf("waits for %d bytes and has been lent %d", n, m.lent)
	}
	m.waits, m.lent = append(m.waits, n), n
	return !m.gone
}

func (m *scarceMemory) Hold(*Stretch)       {}
func (m *scarceMemory) Borrow(func()) bool  { return false }
func (m *scarceMemory) Drop()               { m.Keep(0) }
func (m *scarceMemory) Buffer(n int) []byte { return make([]byte, n) }

func (m *scarceMemory) Keep(n int) {
	if n > m.lent {
		m.t.Errorf("response of %d bytes, but only %d reserved", n, m.lent)
	}
}

// When memory is scarce, responses shrink and an oversized batch waits for memory. Old consumers
// must not get a partial message, which they treat as fatal.
func TestFetchKeepsToItsMemory(t *testing.T) { synctest.Test(t, testFetchKeepsToItsMemory) }

func testFetchKeepsToItsMemory(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1}, []int32{1})
	c.leader("t", 0)
	b := c.leader("t", 1)
	for range 10 {
		mustProduce(t, b, "t", 0, string(make([]byte, 1000)))
		mustProduce(t, b, "t", 1, string(make([]byte, 1000)))
	}
	for _, v := range []int16{0, 1, 2, 3, 4, 9, 12} {
		for _, some := range []int{100, 2500} {
			m := &scarceMemory{t: t, some: some}
			req := &FetchRequest{Version: v, MaxBytes: 50_000, Memory: m, Items: []FetchItem{
				{Topic: "t", LeaderEpoch: -1, MaxBytes: 20_000}, {Topic: "t", Partition: 1, LeaderEpoch: -1, MaxBytes: 20_000}}}
			out := b.m.Fetch(context.Background(), req)
			if (len(m.waits) == 1) != (some == 100) {
				t.Errorf("v%d with %d bytes: waited for %v", v, some, m.waits)
			}
			for i, res := range out {
				n := 0
				if err := record.NewCodecs(0).MessageSet(res.Records, func(*record.Record) error { n++; return nil }); v < 4 && err != nil {
					t.Errorf("v%d: %v", v, err)
				}
				if res.Err != nil || v < 4 && n == 0 && len(res.Records) > 0 || i == 0 && len(res.Records) < 1000 {
					t.Errorf("v%d with %d bytes: partition %d has %d bytes and %d messages, %v", v, some, i, len(res.Records), n, res.Err)
				}
			}
		}
	}
	gone, end := context.WithCancel(context.Background())
	end()
	if res := b.m.Fetch(gone, &FetchRequest{Version: 12, Memory: &scarceMemory{t: t, some: 100, gone: true}, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 20_000}}})[0]; len(res.Records) > 0 {
		t.Errorf("%d bytes for a client that went away while it waited for memory", len(res.Records))
	}
}

// A down-converted fetch waits for one batch's memory, not for its MaxBytes. Otherwise one blocked
// client could hold the entire pool.
func TestOldFetchReservesOnlyOneBatch(t *testing.T) {
	bubbleWithZstd(t, testOldFetchReservesOnlyOneBatch)
}

func testOldFetchReservesOnlyOneBatch(t *testing.T) {
	c := newCluster(t, 1, Config{})
	const value = 100_000
	for _, codec := range []record.Codec{record.None, record.Gzip, record.Zstd} {
		topic := fmt.Sprint("t", codec)
		c.createTopic(topic, byte(codec+1), []int32{1})
		b := c.leader(topic, 0)
		h := record.PlainHeader()
		h.Codec = codec
		for range 2 {
			if res := b.produce(topic, 0, -1, time.Second, batchWith(t, h, string(make([]byte, value)))); res.Err != nil {
				t.Fatal(res.Err)
			}
		}
		for v := range int16(3) {
			m := &scarceMemory{t: t, some: 20}
			res := b.m.Fetch(context.Background(), &FetchRequest{Version: v, MaxBytes: 50 << 20, Memory: m, Items: []FetchItem{{Topic: topic, LeaderEpoch: -1, MaxBytes: 50 << 20}}})[0]
			n := 0
			if err := record.NewCodecs(0).MessageSet(res.Records, func(*record.Record) error { n++; return nil }); err != nil || res.Err != nil || n == 0 {
				t.Errorf("v%d, codec %v: %d messages, %v, %v", v, codec, n, res.Err, err)
			}
			if most := slices.Max(m.waits); most > 4*value {
				t.Errorf("v%d, codec %v: waits for %d bytes, to get %d", v, codec, most, len(res.Records))
			}
		}
	}
}

// countdownContext is cancelled after a number of calls to Err.
type countdownContext struct {
	context.Context
	checks int
}

func (l *countdownContext) Err() error {
	l.checks--
	if l.checks < 0 {
		return context.Canceled
	}
	return nil
}

// A cancelled fetch does not read its remaining partitions.
func TestFetchEndsWithItsClient(t *testing.T) { synctest.Test(t, testFetchEndsWithItsClient) }

func testFetchEndsWithItsClient(t *testing.T) {
	c := newCluster(t, 1, Config{})
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "x")
	items := make([]FetchItem, 100_000)
	for i := range items {
		items[i] = FetchItem{Topic: "t", LeaderEpoch: -1, MaxBytes: 100}
	}
	ctx := &countdownContext{context.Background(), 10}
	out := b.m.Fetch(ctx, &FetchRequest{Version: 12, MaxBytes: 1 << 30, Items: items})
	if res := out[len(out)-1]; !errors.Is(res.Err, context.Canceled) || len(res.Records) > 0 || ctx.checks < -3 {
		t.Errorf("the last of %d partitions was read after cancellation: %+v, after %d checks", len(items), res, 10-ctx.checks)
	}
}
