package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// history models the log's acknowledged entries and the operation in progress.
type history struct {
	mu             sync.Mutex
	entries        []*raft.Log // entries[i] has index first+i
	first          uint64
	truncatingFrom uint64      // first index of a tail truncation in progress, or 0
	writing        []*raft.Log // entries of an append in progress
	compactingTo   uint64      // first index that a compaction in progress keeps, or 0
}

// check verifies that the log has all acknowledged entries, no unknown ones, and accepts appends.
func (h *history) check(fs vfs.FS) error {
	l, err := openWAL(fs, "/wal", smallSegment, rafttest.DiscardLogger())
	if err != nil {
		return err
	}
	defer l.Close()
	first, last, err := bounds(l)
	if err != nil {
		return err
	}
	lastDurable := h.first + uint64(len(h.entries)) - 1
	if h.truncatingFrom > 0 {
		lastDurable = min(lastDurable, h.truncatingFrom-1)
	}
	if lastDurable >= h.first && last < lastDurable {
		return fmt.Errorf("ends at %d, acknowledged up to %d", last, lastDurable)
	}
	if l.endCorrupt || l.stored.Index > last && l.stored.Index >= h.compactingTo {
		return fmt.Errorf("the log ends at %d, but its checkpoint (lost: %v) at %d", last, l.endCorrupt, l.stored.Index)
	}
	if last > 0 && first > max(h.first, h.compactingTo) {
		return fmt.Errorf("begins at %d, deleted up to %d", first, max(h.first, h.compactingTo))
	}
	for i := max(first, h.first); i <= last && last > 0; i++ {
		var got raft.Log
		if err := l.GetLog(i, &got); err != nil {
			return fmt.Errorf("entry %d of %d..%d: %w", i, first, last, err)
		}
		same := func(e *raft.Log) bool { return e.Index == i && e.Term == got.Term && bytes.Equal(e.Data, got.Data) }
		known := i-h.first < uint64(len(h.entries)) && same(h.entries[i-h.first])
		for _, e := range h.writing {
			known = known || same(e)
		}
		if !known {
			return fmt.Errorf("entry %d is not what was stored", i)
		}
	}
	next := max(last, h.first-1) + 1
	return errors.Join(l.StoreLogs(cmds(next, next+30)), readable(l, next, next+30))
}

// Acknowledged entries survive a power cut at any disk operation.
func TestWALPowerCuts(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		seed := rapid.Uint64().Draw(r, "seed")
		rng, cuts := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2)) // separate, because raft-wal creates segments on another goroutine
		mem := vfs.NewMem(nil)
		h := &history{first: 1}
		var failed error
		fs := vfs.WithFaults(mem, func(op vfs.Op) error {
			h.mu.Lock()
			defer h.mu.Unlock()
			if failed == nil && op.Kind != vfs.OpReadAt && cuts.IntN(12) == 0 {
				cut := mem.CrashClone(cuts, vfs.Crash{Keep: []float64{0, 0.5, 1}[cuts.IntN(3)], Torn: cuts.IntN(2) == 0})
				failed = h.check(cut)
				if failed != nil {
					failed = fmt.Errorf("power cut before %v of %s: %w", op.Kind, op.Name, failed)
				}
			}
			return nil
		})
		rafttest.Must(t, vfs.EnsureDir(mem, "/wal"))
		l, err := openWAL(fs, "/wal", smallSegment, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		term := uint64(1)
		locked := func(f func()) { h.mu.Lock(); defer h.mu.Unlock(); f() }
		for range 25 {
			next := h.first + uint64(len(h.entries))
			switch what := rng.IntN(10); {
			case what == 0 && len(h.entries) > 1: // truncate the tail, as for a new leader
				from := next - 1 - rng.Uint64N(uint64(min(len(h.entries)-1, 20)))
				term++
				locked(func() { h.truncatingFrom = from })
				rafttest.Must(t, l.DeleteRange(from, next-1))
				locked(func() { h.entries, h.truncatingFrom = h.entries[:from-h.first], 0 })
			case what == 1 && len(h.entries) > 3: // compact the head, as after a snapshot
				to := h.first + rng.Uint64N(uint64(len(h.entries)-1))
				locked(func() { h.compactingTo = to + 1 })
				rafttest.Must(t, l.DeleteRange(h.first, to))
				locked(func() { h.entries, h.first, h.compactingTo = h.entries[to+1-h.first:], to+1, 0 })
			default:
				var es []*raft.Log
				for i := range uint64(1 + rng.IntN(8)) {
					es = append(es, &raft.Log{Index: next + i, Term: term, Data: bytes.Repeat([]byte{byte(rng.Uint32())}, rng.IntN(900))})
				}
				locked(func() { h.writing = es })
				rafttest.Must(t, l.StoreLogs(es))
				locked(func() { h.entries, h.writing = append(h.entries, es...), nil })
			}
		}
		rafttest.Must(t, l.Close())
		if failed != nil {
			r.Fatal(failed)
		}
	})
}
