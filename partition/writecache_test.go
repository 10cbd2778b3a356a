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
