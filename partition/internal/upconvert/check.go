package upconvert

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file verifies and reads the stored entries without converting them. That serves the check for bit rot,
// and old consumers, which would need the batches converted back. It is only a shortcut: after any doubt it
// returns nothing, and the caller reads through ReadAt, which decides whether there is corruption.

// Positions in a message of format v0 or v1, which begins with its offset. The CRC-32 covers
// everything from the magic byte on.
const (
	crcAt        = record.PrefixSize
	magicAt      = crcAt + 4
	attributesAt = magicAt + 1
	codecMask    = 0x07
	offsetSize   = 8
)

// Check verifies stored entries without converting or decompressing them. It begins with the block
// at the converted position hint, which should be that of a batch at or before the offset from, and
// ends after about maxBytes. holes says that offsets may be missing. It returns the offset after the last
// verified entry and the bytes read, or from and 0 if anything looks wrong. Only ReadAt reports corruption.
func (f *File) Check(from id.Offset, hint int64, maxBytes int, holes bool) (next id.Offset, read int, err error) {
	return f.checkBlocks(from, hint, maxBytes, holes, nil)
}

// ReadStored returns the entries that Check verifies in a file without holes, from the one that
// contains the offset from. It returns none if anything looks wrong. hint should be the position of a
// batch that ends before from. base is the offset at which the first entry must begin; the caller has
// to verify that, because a wrapper shows only its last offset until it is decompressed.
func (f *File) ReadStored(from id.Offset, hint int64, maxBytes int) (entries []byte, base id.Offset, err error) {
	maxBytes += blockBytes // for the entries of from's block that precede it
	next, _, err := f.checkBlocks(from, hint, maxBytes, false, &entries)
	if next == from { // as after an error
		return nil, 0, err
	}
	base = f.layout.Base
	for { // ends, because the last entry reaches next, which is above from
		size, magic, _ := record.Peek(entries) // verified above
		last := offsetOf(entries)
		if magic == 2 {
			last = record.Batch(entries).LastOffset()
		}
		if last >= from {
			return entries, base, nil
		}
		base = last + 1
		entries = entries[size:]
	}
}

// checkBlocks is Check. Unless kept is nil, it receives the verified blocks.
func (f *File) checkBlocks(
	from id.Offset, hint int64, maxBytes int, holes bool, kept *[]byte,
) (next id.Offset, read int, err error) {
	if hint < 0 || hint >= f.layout.Size {
		return from, 0, nil
	}
	bounds, err := f.boundaries(hint, hint+int64(maxBytes))
	if err != nil {
		return from, 0, err
	}
	c := checker{next: f.layout.Base, holes: holes}
	var buffer []byte // its length covers the kept blocks
	if kept != nil {
		buffer = make([]byte, 0, expectedRead(bounds, maxBytes))
	}
	skipped := 0 // bytes of the blocks that end before from, which do not count, so that the caller makes progress
	wantsMore := func() bool { return read-skipped < maxBytes || c.next <= from }
	for i := 1; i < len(bounds) && wantsMore(); i++ {
		// No checksum covers an offset, so the one that follows the block must confirm the block's last.
		size := int(bounds[i].stored - bounds[i-1].stored)
		withOffset := size + int(min(offsetSize, f.layout.To-bounds[i].stored))
		buffer = slices.Grow(buffer, withOffset)
		stored := buffer[len(buffer) : len(buffer)+withOffset]
		n, err := vfs.ReadAt(f.source.Stored, stored, bounds[i-1].stored)
		endsEarly := errors.Is(err, io.EOF) || errors.Is(err, vfs.ErrUnreadable)
		if err != nil && !endsEarly {
			return from, 0, err
		}
		if n < withOffset {
			return from, 0, nil
		}
		if i == 1 && bounds[0].converted > 0 {
			// Only the segment's first block begins at a known offset. For any other, the offset of its first
			// entry is taken as given.
			c.next = offsetOf(stored)
			if c.next > from { // the hint has skipped entries
				return from, 0, nil
			}
		}
		intact := c.checkAll(stored[:size]) && f.mayFollow(c.next, stored[size:])
		if !intact {
			return from, 0, nil
		}
		if kept != nil {
			buffer = buffer[:len(buffer)+size]
			*kept = buffer
		}
		read += size
		if c.next <= from {
			skipped = read
		}
	}
	if c.next <= from {
		return from, 0, nil
	}
	return c.next, read, nil
}

// expectedRead returns how many bytes checkBlocks reads if it skips no block but the first.
func expectedRead(bounds []boundary, maxBytes int) int64 {
	last := 1
	for last < len(bounds)-1 && bounds[last].stored-bounds[1].stored < int64(maxBytes) {
		last++
	}
	return bounds[last].stored - bounds[0].stored + offsetSize
}

// mayFollow reports whether an entry's offset field, or else the end of the file, can come after
// entries that end at the offset next.
func (f *File) mayFollow(next id.Offset, offsetField []byte) bool {
	if len(offsetField) == 0 {
		return next == f.layout.End
	}
	return next <= offsetOf(offsetField) && next < f.layout.End
}

func offsetOf(entry []byte) id.Offset { return id.Offset(binary.BigEndian.Uint64(entry)) }

// checker verifies consecutive entries.
type checker struct {
	next  id.Offset // after the previous entry
	holes bool
}

func (c *checker) checkAll(entries []byte) bool {
	for len(entries) > 0 {
		size, magic, err := record.Peek(entries)
		if err != nil || size <= attributesAt || size > int64(len(entries)) {
			return false
		}
		entry := entries[:size]
		offset := offsetOf(entry)
		isWrapper := magic < 2 && entry[attributesAt]&codecMask != 0 // which has its last offset
		switch {
		case offset < c.next:
			return false
		case offset > c.next && !isWrapper && !c.holes: // offsets are missing
			return false
		case magic == 2 && record.Batch(entry).Check() == nil:
			c.next = record.Batch(entry).LastOffset() + 1
		case magic < 2 && crc32.ChecksumIEEE(entry[magicAt:]) == binary.BigEndian.Uint32(entry[crcAt:]):
			c.next = offset + 1
		default:
			return false
		}
		entries = entries[size:]
	}
	return true
}
