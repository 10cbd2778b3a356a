package remote

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"sort"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

const (
	// Read-ahead starts at one block, so that a single fetch costs little, and grows by aheadStep
	// with each block that is read. At 50 ms per request, maxAhead allows about 300 MB/s.
	aheadStep = 4
	maxAhead  = 16

	quotaBurst = time.Second
)

// block is a downloaded block. The cache and each reader hold a reference, and the last one to
// release it recycles the buffer.
type block struct {
	tier.RemoteBlock
	refs atomic.Int32
}

// Block implements tier.Remote.
func (r *Reader) Block(l tier.RemoteLog, offset id.Offset, wake chan<- struct{}) (*tier.RemoteBlock, error) {
	// A cache's get never blocks. On a miss it returns tier.ErrPending, and signals wake when the load has ended.
	// A hit in r.blocks takes a reference for the caller. consumed makes an entry evictable at once.
	key := r.ranges.find(l.Manifest, offset)
	w, err := r.windows.get(key, wake)
	if err != nil {
		return nil, err
	}
	r.windows.consumed(key)
	i := sort.Search(len(w.blocks), func(i int) bool { return w.blocks[i].End > offset })
	if i == len(w.blocks) || w.blocks[i].Base > offset {
		err := fmt.Errorf("%s lists no object for offset %d: %w", l.Manifest, offset, store.ErrNotFound)
		r.logFailure(context.Background(), err)
		return nil, err
	}
	b, err := r.blocks.get(w.blocks[i], wake)
	// A caller without wake starts no download. A miss on a window's first block may be a single fetch, so it
	// starts no read-ahead either.
	if wake != nil && (err == nil || i > 0 && errors.Is(err, tier.ErrPending)) {
		r.readAhead(l, w, i)
	}
	if err != nil {
		return nil, err
	}
	return &b.RemoteBlock, nil
}

// readAhead prefetches what follows block i of a window.
func (r *Reader) readAhead(l tier.RemoteLog, w *window, i int) {
	// The next window begins at block handover. It is requested maxAhead blocks before the consumer gets
	// there.
	if handover := windowBlocks - maxAhead; len(w.blocks) == windowBlocks && i >= handover-maxAhead {
		r.windows.prefetch(windowKey{l.Manifest, w.blocks[handover].Base})
	}
	if r.quota.Backlog(time.Since(r.started)) > quotaBurst/2 {
		return // the rest of the quota is for consumers that wait
	}
	next := w.blocks[i+1:]
	for _, ref := range next[:min(len(next), 1+i*aheadStep, maxAhead)] {
		if ref.Base >= l.End || !r.blocks.prefetch(ref) {
			return
		}
	}
}

// bufferBytes is the capacity of the buffer that memory.Buffers provides for a block.
func bufferBytes(ref format.Block) int64 {
	if ref.Size > memory.MaxRecycled {
		return int64(ref.Size)
	}
	return 1 << bits.Len(uint(max(ref.Size, 1)-1))
}

func (r *Reader) loadBlock(ctx context.Context, ref format.Block) (*block, int64, error) {
	r.throttle(ctx, ref.Size)
	buf := r.buffers.Get(ref.Size)
	batches, aborted, err := format.ReadBlock(ctx, r.store, ref, *buf)
	if err != nil {
		r.buffers.Put(buf)
		r.logFailure(ctx, fmt.Errorf("offsets %d to %d: %w", ref.Base, ref.End-1, err))
		return nil, 0, err
	}
	b := &block{Batches: batches, Aborted: aborted, End: ref.End}
	b.refs.Store(1)
	b.Consumed = func() { r.blocks.consumed(ref) }
	b.Release = func() {
		if b.refs.Add(-1) == 0 {
			r.buffers.Put(buf)
		}
	}
	return b, bufferBytes(ref) + int64(ref.Size-len(batches)), nil
}

func (r *Reader) throttle(ctx context.Context, bytes int) {
	if rate := r.cfg.BytesPerSecond; rate > 0 {
		if backlog := r.quota.Charge(time.Since(r.started), float64(bytes), float64(rate)); backlog > quotaBurst {
			clock.Sleep(ctx, backlog-quotaBurst)
		}
	}
}
