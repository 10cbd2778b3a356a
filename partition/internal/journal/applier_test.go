package journal

import (
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

func TestWindowIsFullAtItsShareOfMemory(t *testing.T) {
	defer SetMemoryLimit(0)
	for _, c := range []struct {
		name         string
		limit        memory.Limit
		serving      bool
		segments     int
		own, allUsed int64 // bytes of this window, and of all
		want         bool
	}{
		{name: "one step always fits", segments: 1, own: restoreStepBytes, allUsed: 1 << 30},
		{name: "within its segments' share", segments: 20, own: 10 << 20, allUsed: 10 << 20},
		{name: "beyond its segments' share", segments: 19, own: 10 << 20, allUsed: 10 << 20, want: true},
		{name: "beyond the default budget", segments: 20, own: 10 << 20, allUsed: 129 << 20, want: true},
		{name: "at startup", limit: 1 << 30, segments: 20, own: 10 << 20, allUsed: 200 << 20},
		{name: "later", limit: 1 << 30, serving: true, segments: 20, own: 10 << 20, allUsed: 200 << 20, want: true},
	} {
		SetMemoryLimit(c.limit)
		w := &window{applier: &applier{j: &Journal{}}, targets: make([]*target, c.segments), bytes: c.own}
		w.applier.j.pastStartup.Store(c.serving)
		windowBytes.Add(c.allUsed)
		if got := w.full(); got != c.want {
			t.Errorf("%s: full is %t", c.name, got)
		}
		windowBytes.Add(-c.allUsed)
	}
}

func TestStepOfAReplayEndsAtItsSize(t *testing.T) {
	const partitions, perSegment = 24, 500_000 // all fit into the window
	d, _ := withBacklog(t, partitions, 5, perSegment/5)
	d = d.cutPower()
	unsynced, most := 0, 0
	d.setHook(func(op vfs.Op) error {
		switch op.Kind {
		case vfs.OpWriteAt:
			unsynced += op.Len
			most = max(most, unsynced)
		case vfs.OpSync:
			unsynced = 0
		}
		return nil
	})
	d.replay()
	if most < restoreStepBytes-perSegment || most > restoreStepBytes+perSegment {
		t.Errorf("the largest step had %d bytes, want about %d", most, restoreStepBytes)
	}
}

// The first step of partition 0 fails. Neither its later entries nor the step of partition 1 may hide that.
func TestFailedStepIsNotForgotten(t *testing.T) {
	d, contents := withBacklog(t, 1, 90, 100_000)
	d.commit(d.create(1), "small")
	d = d.cutPower()
	d.setHook(func(op vfs.Op) error {
		if op.Kind != vfs.OpWriteAt || op.Name != pathOf(0) {
			return nil
		}
		d.hook = nil
		return syscall.EIO
	})
	wantContents(t, d.replay(), append(contents, "small"))
}
