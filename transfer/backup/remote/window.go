package remote

import (
	"context"
	"math"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

const windowBlocks = 64

// window lists up to windowBlocks consecutive blocks. It starts where a consumer began to read, or
// overlaps the previous window by maxAhead blocks.
type window struct{ blocks []format.Block }

type windowKey struct {
	manifest string
	from     id.Offset
}

func (r *Reader) loadWindow(ctx context.Context, key windowKey) (*window, int64, error) {
	w := &window{}
	for b, err := range r.blockRefs(ctx, tier.RemoteLog{Manifest: key.manifest, Start: key.from, End: math.MaxInt64}, anySpan) {
		if err != nil && len(w.blocks) == 0 {
			return nil, 0, err
		}
		if err != nil {
			break // an unreadable page must not hide the records before it
		}
		w.blocks = append(w.blocks, b)
		if len(w.blocks) == windowBlocks {
			break
		}
	}
	if n := len(w.blocks); n > 0 {
		r.ranges.add(key, w.blocks[n-1].End)
	}
	return w, int64(cap(w.blocks)) * indexEntryBytes, nil
}

// windowRanges finds the cached windows by offset.
type windowRanges struct {
	mu   sync.Mutex                         // taken after the cache's
	ends map[string]map[id.Offset]id.Offset // by manifest and first offset
}

// find returns the key of the last window that contains offset, or of a new one that starts there.
func (w *windowRanges) find(manifest string, offset id.Offset) windowKey {
	w.mu.Lock()
	defer w.mu.Unlock()
	best := id.Offset(-1)
	for from, end := range w.ends[manifest] {
		if from <= offset && offset < end {
			best = max(best, from)
		}
	}
	if best < 0 {
		best = offset
	}
	return windowKey{manifest, best}
}

func (w *windowRanges) add(key windowKey, end id.Offset) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ends == nil {
		w.ends = map[string]map[id.Offset]id.Offset{}
	}
	if w.ends[key.manifest] == nil {
		w.ends[key.manifest] = map[id.Offset]id.Offset{}
	}
	w.ends[key.manifest][key.from] = end
}

func (w *windowRanges) remove(key windowKey) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if delete(w.ends[key.manifest], key.from); len(w.ends[key.manifest]) == 0 {
		delete(w.ends, key.manifest)
	}
}
