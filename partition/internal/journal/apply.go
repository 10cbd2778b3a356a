package journal

import (
	"bytes"
	"errors"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// applyBytes is the size from which apply does not join further entries into one write.
const applyBytes = 1 << 20

// apply writes entries to a segment. It stops at a gap, and before it would destroy an intact batch.
// After a restart, a full disk may refuse to overwrite entries that the segment already has.
func apply(segment vfs.File, entries []storedEntry, restarted bool) (unapplied []storedEntry, err error) {
	size, err := segment.Size()
	var data []byte
	for err == nil && len(entries) > 0 && entries[0].position <= size {
		position, n := entries[0].position, 0
		for data = data[:0]; n < len(entries) && entries[n].position == position+int64(len(data)) && len(data) < applyBytes; n++ {
			if data, err = entries[n].appendData(data); err != nil {
				return entries, err
			}
		}
		old := make([]byte, min(int64(len(data)), size-position))
		if err := readPadded(segment, old, position); err != nil {
			return entries, err
		}
		if conflict, err := conflicts(segment, size, position, old, data); conflict || err != nil {
			return entries, err
		}
		if _, err = segment.WriteAt(data, position); restarted && errors.Is(err, syscall.ENOSPC) && bytes.Equal(old, data) {
			if onDisk(segment, position, data) {
				err = nil
			}
		}
		entries, size = entries[n:], max(size, position+int64(len(data)))
	}
	return entries, err
}

// onDisk reports whether the disk, and not only the page cache, has data at a position of a segment.
func onDisk(segment vfs.File, position int64, data []byte) bool {
	stored := make([]byte, len(data))
	return vfs.Reload(segment) == nil && readPadded(segment, stored, position) == nil && bytes.Equal(stored, data)
}

// conflicts reports whether writing data over old would change an intact batch, as in a segment that was
// replaced while the broker was down. Zeros are what a torn append leaves, and never conflict.
func conflicts(segment vfs.File, size, position int64, old, data []byte) (bool, error) {
	for i, b := range old {
		if b != 0 && b != data[i] {
			return inIntactBatch(segment, size, position+int64(i))
		}
	}
	return false, nil
}

// inIntactBatch reports whether the byte at a position belongs to a batch with a valid checksum.
func inIntactBatch(segment vfs.File, size, position int64) (bool, error) {
	head := make([]byte, record.HeaderSize)
	for at := int64(0); ; {
		if err := readPadded(segment, head, at); err != nil {
			return false, err
		}
		length, _, err := record.Peek(head)
		if err != nil || length < record.HeaderSize || length > size-at {
			return false, nil
		}
		if at += length; at > position {
			batch := make(record.Batch, length)
			err := readPadded(segment, batch, at-length)
			return err == nil && batch.Check() == nil, err
		}
	}
}
