package upconvert

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Builder collects a position map.
type Builder struct {
	layout Layout
	bounds []boundary
}

// NewBuilder begins the map of the segment at base, whose stored file has fileSize bytes.
func NewBuilder(base id.Offset, fileSize int64) *Builder {
	return &Builder{layout: Layout{Magic: mapMagic, Base: base, End: base, FileSize: fileSize}}
}

// Add records that the next entry, the stored bytes [from, to), converts to b.
func (m *Builder) Add(b record.Batch, from, to int64) {
	l := &m.layout
	if l.Blocks == 0 {
		l.From = from
		l.Epoch = b.LeaderEpoch()
	}
	if l.Blocks == 0 || l.Size-m.bounds[l.Blocks-1].converted >= blockBytes {
		m.bounds = append(m.bounds, boundary{from, l.Size, b.LeaderEpoch()})
		l.Blocks++
	}
	l.To = to
	l.End = b.LastOffset() + 1
	l.Size += int64(len(b))
	l.Codecs |= 1 << b.Codec()
}

// Finish returns the map and its header.
func (m *Builder) Finish() (Layout, []byte) {
	l := m.layout
	l.Fingerprint = fingerprint(l.Codecs)
	return l, l.encodeMap(append(m.bounds, boundary{stored: l.To, converted: l.Size}))
}

// entryPrefixSize covers the offset, length and magic byte, which all formats have in the same place.
const entryPrefixSize = 17

// Rebuild derives the map of the offsets [base, end) from the stored file. epoch is the leader epoch
// at base. It fails if an entry is corrupt, because its converted size is then unknown.
func Rebuild(source Source, base, end id.Offset, epoch id.LeaderEpoch) (Layout, []byte, error) {
	fileSize, err := source.Stored.Size()
	if err != nil {
		return Layout{}, nil, err
	}
	m := NewBuilder(base, fileSize)
	in := bufio.NewReaderSize(io.NewSectionReader(vfs.BlockReader{File: source.Stored}, 0, fileSize), 1<<20)
	var entry, batch []byte
	for position := int64(0); position < fileSize; position += int64(len(entry)) {
		entry, err = readEntry(in, entry, fileSize-position)
		if err != nil {
			return Layout{}, nil, source.cannotRebuild(position, err)
		}
		offset := id.Offset(binary.BigEndian.Uint64(entry))
		if offset >= end {
			break
		}
		if offset < base && m.layout.Blocks == 0 {
			// Several segments may share one stored file, so it may begin with the entries of an earlier one.
			continue
		}
		err = source.WithCodecs(func(codecs *record.Codecs) (err error) {
			c := converter{codecs, epoch}
			batch, _, err = c.appendValid(batch[:0], entry)
			return err
		})
		if len(batch) == 0 {
			return Layout{}, nil, source.cannotRebuild(position, cmp.Or(err, error(record.ErrCorrupt)))
		}
		epoch = record.Batch(batch).LeaderEpoch()
		m.Add(batch, position, position+int64(len(entry)))
	}
	layout, data := m.Finish()
	return layout, data, nil
}

// readEntry reads the next entry into buffer. left is the number of unread bytes.
func readEntry(in *bufio.Reader, buffer []byte, left int64) ([]byte, error) {
	prefix, err := in.Peek(entryPrefixSize)
	if err != nil {
		return nil, err
	}
	size, _, err := record.Peek(prefix)
	if err != nil {
		return nil, err
	}
	if size > min(left, record.DefaultMaxUnpacked) {
		return nil, fmt.Errorf("invalid entry size %d", size)
	}
	buffer = slices.Grow(buffer[:0], int(size))[:size]
	_, err = io.ReadFull(in, buffer)
	return buffer, err
}

// cannotRebuild does not wrap its cause, which the log would take for corruption at the position that it reads.
func (s Source) cannotRebuild(position int64, cause error) error {
	err := fmt.Errorf("cannot rebuild the position map %s, because the segment is unreadable at byte %d (%s); "+
		"if the partition has another in-sync replica, stop the broker and move this replica's directory away", s.MapPath, position, cause.Error())
	if errors.Is(cause, vfs.ErrUnreadable) {
		return fmt.Errorf("%w, which may pass: %w", vfs.ErrUnreadable, err)
	}
	return err
}
