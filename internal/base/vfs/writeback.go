package vfs

import (
	"slices"
	"syscall"
)

// This file simulates what Linux does when the device rejects the writes of a sync. The dirty pages
// stay readable but become clean, so no later sync writes them unless they are modified again. Each
// open descriptor of the file or its volume reports the error once.

// failSync applies a failed sync to a simulated File or Volume. It does not affect real ones.
func failSync(target any) {
	if t, ok := target.(syncFailer); ok {
		t.failSync()
	}
}

// writeErrors counts failed writebacks, like the kernel's errseq_t. Each descriptor holds a cursor,
// which starts at reported: a new descriptor sees only an error that no other has seen.
type writeErrors struct{ count, reported int }

// report returns EIO if there was an error since the cursor, and advances the cursor.
func (e *writeErrors) report(cursor *int, name string) error {
	if *cursor == e.count {
		return nil
	}
	*cursor, e.reported = e.count, e.count
	return pathErr("sync", name, syscall.EIO)
}

func (f *faultFile) failSync()   { failSync(f.File) }
func (v *faultVolume) failSync() { failSync(v.Volume) }

func (f *memFile) failSync() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.m.failWriteback(f.n)
	_ = f.n.errors.report(&f.errorCursor, f.name) // the caller returns the injected error
}

func (v *memVolume) failSync() {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.m.root.walk(v.device, v.m.failWriteback)
	_ = v.m.errors.report(&v.errorCursor, v.dir) // the caller returns the injected error
}

// failWriteback marks a file's dirty pages clean without writing them.
func (m *Mem) failWriteback(n *node) {
	known := len(n.unwritten)
	for start := int64(0); start < int64(len(n.data)); start += pageSize {
		page, end := start/pageSize, min(start+pageSize, int64(len(n.data)))
		if n.unwritten[page] != nil || !n.dirty(start, end) {
			continue
		}
		onDisk := make([]byte, pageSize)
		if old, changed := n.before[page]; changed {
			copy(onDisk, old)
		} else if start < n.syncedSize {
			copy(onDisk, n.data[start:n.syncedSize])
		}
		if n.unwritten == nil {
			n.unwritten = map[int64][]byte{}
		}
		n.unwritten[page] = onDisk
	}
	if len(n.unwritten) > known {
		n.errors.count++
		m.errors.count++
	}
}

// redirty makes the unwritten pages that [from, to) touches dirty again. It must follow remember.
func (n *node) redirty(from, to int64) {
	for page := from / pageSize; page*pageSize < to && len(n.unwritten) > 0; page++ {
		copy(n.before[page], n.unwritten[page])
		delete(n.unwritten, page)
	}
}

// revertUnwritten replaces the unwritten pages in data by their content on disk.
func (n *node) revertUnwritten(data []byte) {
	for page, onDisk := range n.unwritten {
		copy(data[min(page*pageSize, int64(len(data))):], onDisk)
	}
}

func (f *memFile) Evict() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.revertUnwritten(f.n.data)
	f.n.unwritten = nil
}

func (f *heldFile) failSync() {
	b := f.back
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.writes[b.due:] { // a concurrent sync that succeeds still writes the others
		b.unwritten = append(b.unwritten, w)
		b.bytes -= len(w.data)
	}
	b.writes = slices.Delete(b.writes, b.due, len(b.writes))
}

// forgetUnwritten removes [from, to) from the unwritten ranges, because it is overwritten or truncated.
func (b *heldBack) forgetUnwritten(from, to int64) {
	var rest []heldWrite
	for _, w := range b.unwritten {
		if w.at < from {
			rest = append(rest, heldWrite{w.at, w.data[:min(w.end(), from)-w.at]})
		}
		if start := max(w.at, to); start < w.end() {
			rest = append(rest, heldWrite{start, w.data[start-w.at:]})
		}
	}
	b.unwritten = rest
}

func (f *heldFile) Evict() {
	f.back.mu.Lock()
	defer f.back.mu.Unlock()
	f.back.unwritten = nil
}
