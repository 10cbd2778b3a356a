package partition

import "path/filepath"

// writeCachedRecords brings the segment files of a running broker up to date, for a test that reads or changes them.
func (b *broker) writeCachedRecords() {
	if !b.up.Load() {
		return
	}
	for _, d := range b.m.dirs.All {
		names, _ := b.disk.ReadDir(d.Path) // a missing directory has none
		for _, name := range names {
			must(b.c.t, d.WriteThrough(filepath.Join(d.Path, name)))
		}
	}
}

// stopCaching empties the write cache and keeps it unused until the disk's free space is set again, for a test in which
// each append must reach its file. A disk passes through this state on its way to being full.
func (b *broker) stopCaching() {
	const tooLittleForTheCache = 520 << 20
	usable := b.usable.Load()
	if usable == tooLittleForTheCache {
		return // the cache is unused already, so the journal may stay
	}
	if usable == 0 || usable > tooLittleForTheCache {
		b.usable.Store(tooLittleForTheCache)
	}
	if !b.up.Load() {
		return
	}
	b.m.dirs.StopJournals() // the next append starts one that knows the free space
}
