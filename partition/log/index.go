package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sort"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file encodes and searches Kafka's sparse offset and time indexes. A lookup takes the nearest entry
// before its target, and then walks the batch headers from there with seek. The zero entry stands for the start
// of the segment. Offsets in entries are relative to the segment's base.

// indexEntry maps a batch's last offset, relative to the segment, to its position. On disk: two big-endian int32.
type indexEntry struct {
	offset   uint32
	position uint32
}

// timeEntry says that the largest timestamp so far was first seen in the batch that ends at offset. On disk:
// int64, int32.
type timeEntry struct {
	timestamp int64
	offset    uint32
}

func (e indexEntry) precedes(next indexEntry) bool {
	return e.offset < next.offset && e.position < next.position
}

func (e timeEntry) precedes(next timeEntry) bool {
	return e.timestamp < next.timestamp && e.offset <= next.offset
}

const (
	indexEntrySize = 8
	timeEntrySize  = 12
)

// appendTime adds an entry if it is newer than the last (TimeIndex.maybeAppend).
func appendTime(times []timeEntry, base id.Offset, m maxTimestamp) []timeEntry {
	isIndexed := len(times) > 0 && m.maxTS <= times[len(times)-1].timestamp
	if m.maxTS < 0 || isIndexed {
		return times
	}
	return append(times, timeEntry{m.maxTS, uint32(m.maxTSOffset - base)})
}

func encodeIndex(entries []indexEntry) []byte {
	out := make([]byte, 0, len(entries)*indexEntrySize)
	for _, e := range entries {
		out = binary.BigEndian.AppendUint32(out, e.offset)
		out = binary.BigEndian.AppendUint32(out, e.position)
	}
	return out
}

func encodeTimes(entries []timeEntry) []byte {
	out := make([]byte, 0, len(entries)*timeEntrySize)
	for _, e := range entries {
		out = binary.BigEndian.AppendUint64(out, uint64(e.timestamp))
		out = binary.BigEndian.AppendUint32(out, e.offset)
	}
	return out
}

func decodeIndex(p []byte) []indexEntry {
	out := make([]indexEntry, len(p)/indexEntrySize)
	for i := range out {
		out[i] = indexEntry{binary.BigEndian.Uint32(p[i*indexEntrySize:]),
			binary.BigEndian.Uint32(p[i*indexEntrySize+4:])}
	}
	return out
}

func decodeTimes(p []byte) []timeEntry {
	out := make([]timeEntry, len(p)/timeEntrySize)
	for i := range out {
		out[i] = timeEntry{int64(binary.BigEndian.Uint64(p[i*timeEntrySize:])),
			binary.BigEndian.Uint32(p[i*timeEntrySize+8:])}
	}
	return out
}

var errBadIndex = errors.New("index file is corrupt")

// loadIndexes reads and checks both index files of a segment with size bytes of log. errBadIndex (or not found)
// asks for a rebuild.
func loadIndexes(fsys vfs.FS, dir string, base id.Offset, size int64) ([]indexEntry, []timeEntry, error) {
	raw, err := readIndex(fsys, segmentPath(dir, base, indexSuffix))
	if err != nil {
		return nil, nil, err
	}
	rawTimes, err := readIndex(fsys, segmentPath(dir, base, timeIndexSuffix))
	if err != nil {
		return nil, nil, err
	}
	if len(raw)%indexEntrySize != 0 || len(rawTimes)%timeEntrySize != 0 {
		return nil, nil, fmt.Errorf("%w: sizes of %d and %d bytes are not multiples of the entry sizes",
			errBadIndex, len(raw), len(rawTimes))
	}
	index := decodeIndex(raw)
	times := decodeTimes(rawTimes)
	for i, e := range index {
		outOfOrder := i > 0 && !index[i-1].precedes(e)
		if int64(e.position) >= size || outOfOrder {
			return nil, nil, fmt.Errorf("%w: entry %d is out of order or points past the end of the segment",
				errBadIndex, i)
		}
	}
	if err := checkTimeOrder(times); err != nil {
		return nil, nil, err
	}
	return index, times, nil
}

// checkTimeOrder returns errBadIndex unless each entry precedes the next.
func checkTimeOrder(times []timeEntry) error {
	for i := 1; i < len(times); i++ {
		if !times[i-1].precedes(times[i]) {
			return fmt.Errorf("%w: time index entry %d is out of order", errBadIndex, i)
		}
	}
	return nil
}

// readIndex returns errBadIndex for an unreadable block. Zeros could pass for valid entries.
func readIndex(fsys vfs.FS, path string) ([]byte, error) {
	data, err := vfs.ReadFile(fsys, path)
	if isUnreadable(err) {
		return nil, fmt.Errorf("%w: %w", errBadIndex, err)
	}
	return data, err
}

// indexBound is the largest relative offset and position that an index search accepts.
type indexBound struct{ offset, position int64 }

func (b indexBound) excludes(e indexEntry) bool {
	return int64(e.offset) > b.offset || int64(e.position) > b.position
}

// floorEntry is the entry of the batch to begin at when looking for a relative offset.
func floorEntry(index []indexEntry, rel int64) indexEntry {
	return lastEntry(index, indexBound{rel, math.MaxInt64})
}

// lastEntry returns the last entry within bound, or the start of the segment.
func lastEntry(index []indexEntry, bound indexBound) indexEntry {
	i := sort.Search(len(index), func(i int) bool { return bound.excludes(index[i]) })
	if i == 0 {
		return indexEntry{}
	}
	return index[i-1]
}

// floorTime is the entry to begin at when looking for a timestamp: all that is before its batch is older.
func floorTime(times []timeEntry, ts int64) timeEntry {
	i := sort.Search(len(times), func(i int) bool { return times[i].timestamp >= ts })
	if i == 0 {
		return timeEntry{}
	}
	return times[i-1]
}

// indexWindow is the number of entries that a search of an index file reads at once, to save its last steps.
const indexWindow = 128

// searchIndexFile is a binary search with small reads, for the last entry of an index file that is not excluded.
// It returns up to indexWindow encoded entries, which include that entry if there is one. Entries that are
// unreadable or missing count as excluded, so the search ends at an earlier entry, or returns none.
func searchIndexFile(fsys vfs.FS, path string, entrySize int64, excludes func(entry []byte) bool) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(size, indexWindow*entrySize))
	read := func(from, to int64) ([]byte, error) {
		p := buf[:(to-from)*entrySize]
		_, err := readFull(f, p, from*entrySize)
		if errors.Is(err, record.ErrCorrupt) {
			return nil, nil
		}
		return p, err
	}
	from, to := int64(0), size/entrySize // the result, if any, is in [from, to)
	for to-from > indexWindow {
		middle := (from + to) / 2
		entry, err := read(middle, middle+1)
		switch {
		case err != nil:
			return nil, err
		case entry == nil || excludes(entry):
			to = middle
		default:
			from = middle
		}
	}
	return read(from, to)
}

// lastEntryInFile is lastEntry on the index file of a sealed segment. An index that cannot be used costs a scan
// from the start, never an error.
func lastEntryInFile(fsys vfs.FS, dir string, s *segment, bound indexBound) indexEntry {
	excludes := func(entry []byte) bool { return bound.excludes(decodeIndex(entry)[0]) }
	window, err := searchIndexFile(fsys, segmentPath(dir, s.base, indexSuffix), indexEntrySize, excludes)
	if err != nil {
		return indexEntry{}
	}
	e := lastEntry(decodeIndex(window), bound)
	if int64(e.position) >= s.size {
		return indexEntry{}
	}
	return e
}

// floorTimeInFile is floorTime on the time index file of a sealed segment. It returns the start of the segment if
// the file is missing, or out of order around ts. Other corruption is left for segmentReader.confirmed to find.
func floorTimeInFile(fsys vfs.FS, dir string, s *segment, ts int64) (timeEntry, error) {
	excludes := func(entry []byte) bool { return decodeTimes(entry)[0].timestamp >= ts }
	window, err := searchIndexFile(fsys, segmentPath(dir, s.base, timeIndexSuffix), timeEntrySize, excludes)
	if errors.Is(err, vfs.ErrNotExist) {
		return timeEntry{}, nil
	}
	if err != nil {
		return timeEntry{}, err
	}
	times := decodeTimes(window)
	if checkTimeOrder(times) != nil {
		return timeEntry{}, nil
	}
	return floorTime(times, ts), nil
}

const (
	// headerWindow is how much seek reads at once: a few batches' headers when they are small.
	headerWindow = 4096
	// wideWindow replaces it on a long walk over small batches, where system calls cost more than copying.
	wideWindow = 32 << 10
)

var headerBuffers = sync.Pool{New: func() any { return new([wideWindow]byte) }}

// seek walks batch headers from pos to size, without checking CRCs, until match returns true. match
// receives at least the header, and small control batches in full. It must not retain them.
//
// It returns the position and size of the batch that matched. Otherwise at is size, or the position of the
// header that caused the error. An invalid or unreadable header is a record.ErrCorrupt.
func seek(f vfs.File, pos, size int64, match func(b record.Batch) bool) (at int64, total int64, found bool, err error) {
	buf := headerBuffers.Get().(*[wideWindow]byte)
	defer headerBuffers.Put(buf)
	var have []byte
	start := pos
	window := int64(headerWindow)
	need := int64(record.HeaderSize) // of the next read
	for pos < size {
		if len(have) < record.HeaderSize {
			want := min(window, size-pos)
			if want < record.HeaderSize {
				return pos, 0, false, fmt.Errorf("%w: incomplete batch header of %d bytes", record.ErrCorrupt, want)
			}
			n, err := readAtLeast(f, buf[:want], pos, need)
			if err != nil {
				return pos, 0, false, err
			}
			have = buf[:n]
			need = record.HeaderSize
		}
		total, magic, err := record.Peek(have)
		if err != nil {
			return pos, 0, false, err
		}
		possibleSize := record.HeaderSize <= total && total <= size-pos
		if magic != 2 || !possibleSize {
			return pos, 0, false, fmt.Errorf("%w: invalid batch header: magic %d, length %d, %d bytes remaining",
				record.ErrCorrupt, magic, total, size-pos)
		}
		fitsNextRead := int64(len(have)) < total && total <= headerWindow
		if fitsNextRead && record.Batch(have).IsControl() { // read it again, in full
			have = nil
			need = total
			continue
		}
		if match(record.Batch(have[:min(total, int64(len(have)))])) {
			return pos, total, true, nil
		}
		window = headerWindow
		if pos-start > 2*headerWindow && total < 2*headerWindow {
			window = wideWindow
		}
		pos += total
		have = have[min(total, int64(len(have))):]
	}
	return pos, 0, false, nil
}
