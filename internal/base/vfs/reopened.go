package vfs

import "sync/atomic"

// writeBackBytes is how much of a reopened file one tracked operation writes to the disk.
const writeBackBytes = 4 << 20

// reopenedFile is a tracked file that existed before. Its first sync may have a whole segment to write:
// what a killed process left in the page cache, and what recovery has rewritten. That sync proceeds in
// parts, so that the Tracker does not take a disk that makes progress for a stalled one.
type reopenedFile struct {
	trackedFile
	synced atomic.Bool
}

// rangeWriter is a File that can write a range of its dirty pages. That makes nothing durable, and an
// error counts as that of a sync.
type rangeWriter interface {
	writeBack(at, bytes int64) error
}

func (f *reopenedFile) Sync() error {
	first := !f.synced.Swap(true)
	if w, ok := f.inner.(rangeWriter); ok && first {
		if err := f.writeInParts(w); err != nil {
			return err
		}
	}
	return f.trackedFile.Sync()
}

// writeInParts leaves the last part to the sync.
func (f *reopenedFile) writeInParts(w rangeWriter) error {
	size, err := f.Size()
	for at := int64(0); err == nil && at+writeBackBytes < size; at += writeBackBytes {
		pending := f.Track("sync", f.Name())
		err = w.writeBack(at, writeBackBytes)
		pending.Done()
	}
	return err
}
