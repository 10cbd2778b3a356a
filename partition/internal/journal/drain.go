package journal

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// A restore collects entries in memory, its window, and writes them to their segments, its targets, in steps
// (applier.go). This file writes what is left at the end. After a power cut, a broker with many quiet partitions
// may have thousands of empty segments that each get a few bytes. They are written in larger steps, each of which
// shares one syncfs. That affects only speed.

// emptyStepSegments is the size of a step whose segments are empty and get little data.
const emptyStepSegments = 128

// drain writes all that is left in the window. Empty segments go last, so that a syncfs for them finds
// none of the journaled records that a killed process left in the page cache.
func (w *window) drain() {
	empty := w.emptyTargets()
	if len(empty) < emptyStepSegments {
		w.shrinkTo(0)
		return
	}
	var emptyBytes int64
	for t := range empty {
		emptyBytes += t.bytes
	}
	w.targets = slices.DeleteFunc(slices.Clone(w.targets), func(t *target) bool {
		_, isEmpty := empty[t]
		return isEmpty
	})
	w.shrinkTo(emptyBytes)                                                                   // writes all other targets
	byInode := func(a, b *target) int { return cmp.Compare(empty[a].Inode, empty[b].Inode) } // neighbours share a block
	inOrder := slices.SortedFunc(maps.Keys(empty), byInode)
	for step := range slices.Chunk(inOrder, emptyStepSegments) {
		w.write(step, w.applier.writeEmptyStep)
	}
}

// emptyTargets returns the empty segments that get little data. It returns none once the broker serves
// clients, whose writes a syncfs would include.
func (w *window) emptyTargets() map[*target]vfs.FileID {
	if w.applier.j.pastStartup.Load() {
		return nil
	}
	var mu sync.Mutex
	empty := map[*target]vfs.FileID{}
	parallel.Each(w.targets, restoreStepSegments, func(t *target) {
		getsLittleData := t.bytes > 0 && t.bytes <= restoreStepBytes/emptyStepSegments
		if !getsLittleData {
			return
		}
		info, err := w.applier.j.FS.Stat(t.path)
		mu.Lock()
		defer mu.Unlock()
		if err == nil && info.Size == 0 {
			empty[t] = info.ID
		}
	})
	return empty
}

// writeEmptyStep is writeStep with a syncfs, in which ext4 joins the first blocks of small files into few
// requests. Durability and errors still come from the sync of each file.
func (a *applier) writeEmptyStep(step []*target) {
	parallel.Each(step, restoreStepSegments, func(t *target) { t.failure.err = a.writePending(t) })
	a.j.syncVolume()
	parallel.Each(step, restoreStepSegments, (*target).endStep)
}
