package upconvert

import (
	"errors"
	"io"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// block holds the entries between two boundaries. Its buffers are reused.
type block struct {
	stored, converted []byte
	corrupt           bool                   // converted has zeros in place of some entries
	unreadable        []*vfs.UnreadableError // stored has zeros in their place
}

// load reads and converts the entries between two boundaries. The result has exactly the size that the position
// map gives it, with zeros in place of corrupt entries. If valid entries convert to another size, the map is
// outdated, which is an error.
func (b *block) load(source Source, from, to boundary) error {
	storedSize, size := int(to.stored-from.stored), int(to.converted-from.converted)
	b.stored = slices.Grow(b.stored[:0], storedSize)[:storedSize]
	n, unreadable, err := vfs.ReadAround(source.Stored, b.stored, from.stored)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	b.unreadable = unreadable
	clear(b.stored[n:]) // the file was truncated
	return source.WithCodecs(func(codecs *record.Codecs) error {
		c := converter{codecs, from.epoch}
		converted, rest, err := c.appendValid(slices.Grow(b.converted[:0], size), b.stored)
		if err != nil {
			return err
		}
		b.corrupt = len(rest) > 0
		if b.corrupt && len(converted) < size {
			converted, err = c.appendCorrupt(converted, rest, size-len(converted))
		}
		if err == nil && len(converted) != size {
			return source.outdated()
		}
		b.converted = converted
		return err
	})
}

// converter converts consecutive entries exactly as an import does that copies them.
type converter struct {
	codecs *record.Codecs
	epoch  id.LeaderEpoch // the highest so far, which entries without one inherit
}

// appendValid converts entries up to the first invalid one, with which rest begins. Its only error
// is record.ErrTooLarge.
func (c *converter) appendValid(dst, entries []byte) (_, rest []byte, _ error) {
	for len(entries) > 0 {
		size, magic, err := record.Peek(entries)
		if err != nil || size > int64(len(entries)) {
			break
		}
		var extended []byte
		if magic == 2 {
			extended = append(dst, entries[:size]...)
			err = record.Batch(entries[:size]).Check()
		} else {
			extended, err = c.codecs.UpConvertImported(dst, entries[:size], -1)
		}
		if errors.Is(err, record.ErrTooLarge) {
			return nil, nil, err
		}
		if err != nil {
			break
		}
		b := record.Batch(extended[len(dst):])
		c.epoch = max(c.epoch, b.LeaderEpoch())
		b.Assign(b.BaseOffset(), c.epoch)
		dst = extended
		entries = entries[size:]
	}
	return dst, entries, nil
}

// appendCorrupt appends size bytes for the rest of a block, whose first entry is invalid: zeros, and
// then the valid entries that end the block. Only their positions can be derived.
func (c *converter) appendCorrupt(dst, rest []byte, size int) ([]byte, error) {
	var intact []byte
	// The invalid entry's length cannot be trusted, so each later byte is tried as the start of an entry.
	for start := 1; start < len(rest) && intact == nil; start++ {
		if !wholeEntries(rest[start:]) {
			continue
		}
		converted, invalid, err := c.appendValid(nil, rest[start:])
		if err != nil {
			return nil, err
		}
		// The zeros must have space for at least the header of the invalid entry's batch.
		if len(invalid) == 0 && len(converted)+record.HeaderSize <= size {
			intact = converted
		}
	}
	dst = append(dst, make([]byte, size-len(intact))...)
	return append(dst, intact...), nil
}

// wholeEntries reports whether the length fields lead exactly to the end of p.
func wholeEntries(p []byte) bool {
	for len(p) > 0 {
		size, _, err := record.Peek(p)
		if err != nil || size > int64(len(p)) {
			return false
		}
		p = p[size:]
	}
	return true
}
