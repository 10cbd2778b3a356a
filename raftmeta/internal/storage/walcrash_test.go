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

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// history is what was done to a log, and what of it was acknowledged.
type history struct {
	mu          sync.Mutex
	entries     []*raft.Log // entries[i] has index first+i
	first       uint64
	uncertain   uint64 // entries from here on are being deleted or written: they may be there or not; 0: none
	writing     []*raft.Log
	frontAtMost uint64 // a deletion at the front, under way, may have come so far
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
	sure := h.first + uint64(len(h.entries)) - 1
	if h.uncertain > 0 {
		sure = min(sure, h.uncertain-1)
	}
	if sure >= h.first && last < sure {
		return fmt.Errorf("ends at %d, acknowledged up to %d", last, sure)
	}
	if l.endCorrupt || l.stored.Index > last && l.stored.Index >= h.frontAtMost {
		return fmt.Errorf("the log ends at %d, but its checkpoint (lost: %v) at %d", last, l.endCorrupt, l.stored.Index)
	}
	if last > 0 && first > max(h.first, h.frontAtMost) {
		return fmt.Errorf("begins at %d, deleted up to %d", first, max(h.first, h.frontAtMost))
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
		rng, cuts := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2)) // raft-wal begins files on a goroutine of its own
		mem := vfs.NewMem(nil)
		h := &history{first: 1}
		var failed error
		fs := vfs.WithFaults(mem, func(op vfs.Op) error {
			h.mu.Lock()
			defer h.mu.Unlock()
			if failed == nil && op.Kind != vfs.OpReadAt && cuts.IntN(12) == 0 {
				cut := mem.CrashClone(cuts, vfs.Crash{Keep: []float64{0, 0.5, 1}[cuts.IntN(3)], Torn: cuts.IntN(2) == 0})
				if failed = h.check(cut); failed != nil {
					failed = fmt.Errorf("power cut before %v of %s: %w", op.Kind, op.Name, failed)
				}
			}
			return nil
		})
		rafttest.Must(t, vfs.EnsureDir(mem, "/wal"))
		l, err := openWAL(fs, "/wal", smallSegment, rafttest.DiscardLogger())
		rafttest.Must(t, err)
		term := uint64(1)
		begin := func(f func()) { h.mu.Lock(); defer h.mu.Unlock(); f() }
		for range 25 {
			next := h.first + uint64(len(h.entries))
			switch what := rng.IntN(10); {
			case what == 0 && len(h.entries) > 1: // a new leader's entries take the place of the last ones
				from := next - 1 - rng.Uint64N(uint64(min(len(h.entries)-1, 20)))
				term++
				begin(func() { h.uncertain = from })
				rafttest.Must(t, l.DeleteRange(from, next-1))
				begin(func() { h.entries, h.uncertain = h.entries[:from-h.first], 0 })
			case what == 1 && len(h.entries) > 3: // a snapshot holds the first ones
				to := h.first + rng.Uint64N(uint64(len(h.entries)-1))
				begin(func() { h.frontAtMost = to + 1 })
				rafttest.Must(t, l.DeleteRange(h.first, to))
				begin(func() { h.entries, h.first, h.frontAtMost = h.entries[to+1-h.first:], to+1, 0 })
			default:
				var es []*raft.Log
				for i := range uint64(1 + rng.IntN(8)) {
					es = append(es, &raft.Log{Index: next + i, Term: term, Data: bytes.Repeat([]byte{byte(rng.Uint32())}, rng.IntN(900))})
				}
				begin(func() { h.writing = es })
				rafttest.Must(t, l.StoreLogs(es))
				begin(func() { h.entries, h.writing = append(h.entries, es...), nil })
			}
		}
		rafttest.Must(t, l.Close())
		if failed != nil {
			r.Fatal(failed)
		}
	})
}
