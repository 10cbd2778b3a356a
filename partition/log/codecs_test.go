package log

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// Very large batches are decompressed one at a time, and others up to the number of slots.
// Uncompressed batches need no slot, and producers do not wait for consumers.
func TestDecompressionConcurrencyIsBounded(t *testing.T) {
	packed := func(size int, codec record.Codec) record.Batch {
		h := record.PlainHeader()
		h.Codec = codec
		b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Value: make([]byte, size)}})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, c := range []struct {
		name  string
		batch record.Batch
		most  int32
	}{{"bombs", packed(maxPooledUnpack+1000, record.Zstd), 1}, {"batches", packed(1<<20, record.Gzip), int32(cap(ToRead.slots))}} {
		var at, most atomic.Int32
		var all sync.WaitGroup
		for range 3 * cap(ToRead.slots) {
			all.Go(func() {
				if err := ToRead.WithCodecs(func(codecs *record.Codecs) error {
					if _, err := codecs.Records(c.batch); err != nil {
						return err
					}
					n := at.Add(1)
					for old := most.Load(); n > old && !most.CompareAndSwap(old, n); old = most.Load() {
					}
					for range 100 {
						runtime.Gosched()
					}
					at.Add(-1)
					return nil
				}); err != nil {
					t.Errorf("%s: %v", c.name, err)
				}
			})
		}
		all.Wait()
		if most.Load() > c.most {
			t.Errorf("%d %s were decompressed at once, limit %d", most.Load(), c.name, c.most)
		}
	}
	for range cap(ToRead.slots) {
		ToRead.slots <- struct{}{}
	}
	for _, c := range []struct {
		who   *Unpacking
		codec record.Codec
	}{{ToRead, record.None}, {ToAppend, record.Gzip}} {
		if err := c.who.WithCodecs(func(codecs *record.Codecs) error { _, err := codecs.Records(packed(1000, c.codec)); return err }); err != nil {
			t.Error(err)
		}
	}
	for range cap(ToRead.slots) {
		<-ToRead.slots
	}
}
