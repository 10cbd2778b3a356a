package journal

import (
	"bytes"
	"errors"
	"syscall"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file writes entries, the journal's copies of appends, back to a segment. The segment may have them
// already, may lack them or have torn parts of them after a crash, or may have been replaced while the broker
// was down. An entry must neither leave a hole nor destroy a batch with a valid checksum.

// applyBytes is the size from which apply does not join further entries into one write.
const applyBytes = 1 << 20

// apply writes entries to a segment, in order and without a sync. It stops at a gap, and before it would
// destroy an intact batch. restarted says that an earlier process or mount wrote the entries.
func apply(segment vfs.File, entries []storedEntry, restarted bool) (unapplied []storedEntry, err error) {
	size, err := segment.Size()
	var data []byte
	for err == nil && len(entries) > 0 {
		position := entries[0].position
		if position > size {
			// The bytes before this entry are missing: a crash lost an unsynced append that bypassed the journal,
			// or the segment was replaced by a shorter one.
			break
		}
		var joined int
		data, joined, err = joinAdjacent(data[:0], entries)
		if err != nil {
			return entries, err
		}
		// After a kill, the segment usually has these bytes. After a power cut it may have a part of them, or zeros.
		old := make([]byte, min(int64(len(data)), size-position))
		err = readPadded(segment, old, position)
		if err != nil {
			return entries, err
		}
		var conflict bool
		conflict, err = conflicts(segment, size, position, old, data)
		if conflict || err != nil {
			return entries, err
		}
		err = overwrite(segment, position, old, data, restarted)
		entries = entries[joined:]
		size = max(size, position+int64(len(data)))
	}
	return entries, err
}

// joinAdjacent fills an empty buffer with the data of the first n entries, which follow one another in the segment.
func joinAdjacent(buffer []byte, entries []storedEntry) (data []byte, n int, err error) {
	data = buffer
	for ; n < len(entries) && len(data) < applyBytes; n++ {
		if entries[n].position != entries[0].position+int64(len(data)) {
			break
		}
		data, err = entries[n].appendData(data)
		if err != nil {
			break
		}
	}
	return data, n, err
}

// overwrite writes data over old, even if they are equal: old may be only in the page cache.
func overwrite(segment vfs.File, position int64, old, data []byte, restarted bool) error {
	_, err := segment.WriteAt(data, position)
	beginsWithinBlock := position%vfs.BlockSize != 0
	if errors.Is(err, syscall.EIO) && beginsWithinBlock {
		// An append must read the segment's last block first. If that is unreadable, only a read says so.
		return errors.Join(err, readPadded(segment, make([]byte, 1), position-1))
	}
	// A full copy-on-write file system refuses even that. The log must still open, so that retention frees space.
	mayBeNeedless := restarted && errors.Is(err, syscall.ENOSPC) && bytes.Equal(old, data)
	if mayBeNeedless && onDisk(segment, position, data) {
		return nil
	}
	return err
}

// onDisk reports whether the disk, and not only the page cache, has data at a position of a segment.
func onDisk(segment vfs.File, position int64, data []byte) bool {
	err := vfs.Reload(segment)
	if err != nil {
		return false
	}
	stored := make([]byte, len(data))
	err = readPadded(segment, stored, position)
	return err == nil && bytes.Equal(stored, data)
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
		err := readPadded(segment, head, at)
		if err != nil {
			return false, err
		}
		length, _, err := record.Peek(head)
		switch {
		case err != nil || length < record.HeaderSize:
			return false, nil // this is no batch, so later ones cannot be located
		case length > size-at:
			return false, nil // the batch is torn
		case position < at+length:
			batch := make(record.Batch, length)
			err := readPadded(segment, batch, at)
			return err == nil && batch.Check() == nil, err
		}
		at += length
	}
}
