package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sort"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// NNN.txnindex is Kafka's index of the transactions aborted in a segment, ordered by marker offset.
// Once a log has had a transaction, every sealed segment has one, even if empty, so that a lost
// file is detected and rebuilt.
//
// A CRC-32C follows the entries. Kafka ignores it, because it is shorter than an entry.
const (
	txnIndexSuffix = ".txnindex"
	abortedSize    = 34 // version 2 (0), producer id 8, and three offsets: first, marker, last stable
)

// AbortedTransaction tells a consumer to skip a producer's records from an offset on, up to the marker.
type AbortedTransaction struct {
	ProducerID int64
	First      id.Offset
}

// aborted is an entry of a .txnindex file.
type aborted struct {
	AbortedTransaction
	marker id.Offset
	// stable is the first offset of the oldest transaction that was open after the marker, or what follows the marker.
	stable id.Offset
}

func appendAborted(dst []byte, a aborted) []byte {
	dst = binary.BigEndian.AppendUint16(dst, 0)
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.ProducerID))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.First))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.marker))
	return binary.BigEndian.AppendUint64(dst, uint64(a.stable))
}

// decodeAborted decodes an entry, and reports whether it is a valid one of version 0.
func decodeAborted(p []byte) (a aborted, ok bool) {
	a.ProducerID = int64(binary.BigEndian.Uint64(p[2:]))
	a.First = id.Offset(binary.BigEndian.Uint64(p[10:]))
	a.marker = id.Offset(binary.BigEndian.Uint64(p[18:]))
	a.stable = id.Offset(binary.BigEndian.Uint64(p[26:]))
	knownVersion := binary.BigEndian.Uint16(p) == 0
	hasRecordBeforeMarker := 0 <= a.First && a.First < a.marker
	return a, knownVersion && a.ProducerID >= 0 && hasRecordBeforeMarker
}

// readAborted reads a segment's transaction index. It returns errBadIndex if that is corrupt.
func readAborted(fsys vfs.FS, dir string, base id.Offset) ([]aborted, error) {
	data, err := readIndex(fsys, segmentPath(dir, base, txnIndexSuffix))
	if err != nil {
		return nil, err
	}
	n := len(data) - len(data)%abortedSize
	if sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data[:n], castagnoli)); !bytes.Equal(data[n:], sum) {
		return nil, fmt.Errorf("%w: transaction index checksum mismatch", errBadIndex)
	}
	return decodeAllAborted(data[:n], base)
}

func decodeAllAborted(data []byte, base id.Offset) ([]aborted, error) {
	out := make([]aborted, len(data)/abortedSize)
	for i := range out {
		a, valid := decodeAborted(data[i*abortedSize:])
		beforeSegment := a.marker < base
		outOfOrder := i > 0 && a.marker <= out[i-1].marker
		if !valid || beforeSegment || outOfOrder {
			return nil, fmt.Errorf("%w: transaction index entry %d", errBadIndex, i)
		}
		out[i] = a
	}
	return out, nil
}

func encodeAborted(entries []aborted) []byte {
	data := make([]byte, 0, len(entries)*abortedSize+crc32.Size)
	for _, a := range entries {
		data = appendAborted(data, a)
	}
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

func writeAborted(fsys vfs.FS, dir string, base id.Offset, entries []aborted) error {
	return vfs.WriteFileAtomic(fsys, segmentPath(dir, base, txnIndexSuffix), encodeAborted(entries))
}

// Aborted lists, for read_committed fetches, the aborted transactions with records in [from, upTo).
// It may include some that only end there. Errors: ErrClosed, *CorruptError, I/O errors.
func (l *Log) Aborted(from, upTo id.Offset) (out []AbortedTransaction, err error) {
	entries, err := l.segments.abortedBetween(from, upTo)
	for _, a := range entries {
		out = append(out, a.AbortedTransaction)
	}
	return out, err
}

func (ss *segmentSet) abortedBetween(from, upTo id.Offset) ([]aborted, error) {
	return ss.consistently(func(v *version) ([]aborted, error) { return ss.files.abortedIn(v, from, upTo) })
}

// abortedIn returns the aborted transactions that overlap [from, upTo). It fails if corruption may hide the
// marker of a transaction there (skipped.go).
func (d logFiles) abortedIn(v *version, from, upTo id.Offset) ([]aborted, error) {
	err := d.checkOutcomesKnown(v, from, upTo)
	if err != nil {
		return nil, err
	}
	return d.indexedAborts(v, from, upTo)
}

// indexedAborts is abortedIn, but also for transactions whose outcome is unknown.
func (d logFiles) indexedAborts(v *version, from, upTo id.Offset) (out []aborted, err error) {
	// add is false when nothing later concerns what is below upTo.
	// Every transaction with a later marker begins at or above a.stable.
	add := func(a aborted) bool {
		if a.marker >= from && a.First < upTo {
			out = append(out, a)
		}
		return a.stable < upTo
	}
	for _, s := range v.sealed[min(v.find(from), len(v.sealed)):] {
		if s.aborted == 0 {
			continue
		}
		if s.unwrittenAborts != nil {
			for _, a := range s.unwrittenAborts {
				if !add(a) {
					return out, nil
				}
			}
			continue
		}
		if more, err := d.abortedInFile(s, from, add); !more || err != nil {
			return out, err
		}
	}
	list := v.active.aborted
	for _, a := range list[sort.Search(len(list), func(i int) bool { return list[i].marker >= from }):] {
		if !add(a) {
			break
		}
	}
	return out, nil
}

// abortedInFile calls add with the entries of a sealed segment whose marker is at from or later, until it has enough.
func (d logFiles) abortedInFile(s *segment, from id.Offset, add func(aborted) bool) (more bool, err error) {
	f, err := d.fs.Open(segmentPath(d.dir, s.base, txnIndexSuffix))
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	var window [64 * abortedSize]byte
	at, have := 0, 0 // entries in the window
	// get returns entry i, and reads up to most entries if the window lacks it. It reports failures in err. The
	// file's checksum is not verified here, because only a part is read.
	get := func(i, most int) (a aborted) {
		if i < at || i >= at+have {
			at = i
			have = min(most, s.aborted-i)
			if n, rerr := vfs.ReadAt(f, window[:have*abortedSize], int64(i)*abortedSize); n < have*abortedSize {
				err = errors.Join(err, rerr)
				return a
			}
		}
		a, ok := decodeAborted(window[(i-at)*abortedSize:])
		if !ok && err == nil {
			err = errBadIndex
		}
		return a
	}
	i := sort.Search(s.aborted, func(i int) bool { return get(i, 1).marker >= from })
	for more = true; more && err == nil && i < s.aborted; i++ {
		if a := get(i, len(window)/abortedSize); err == nil {
			more = add(a)
		}
	}
	if errors.Is(err, errBadIndex) || errors.Is(err, io.EOF) || isUnreadable(err) {
		cause := fmt.Errorf("%w: transaction index: %w", record.ErrCorrupt, err)
		err = &CorruptError{Dir: d.dir, Segment: s.base, Offset: s.base, Cause: cause}
	}
	return more, err
}

// abortedOf are the entries of a sealed segment.
func (d logFiles) abortedOf(s *segment) ([]aborted, error) {
	if s.aborted == 0 || s.unwrittenAborts != nil {
		return s.unwrittenAborts, nil
	}
	return readAborted(d.fs, d.dir, s.base)
}
