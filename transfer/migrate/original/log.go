// Package original reads the files and znodes that Kafka left behind, for `migrate verify`. It
// deliberately imports neither kafkalog nor kafkameta, which tools/lint enforces. It shares only the
// importer's decoder, for entries that a client library rejects and for those that were given up.
package original

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

// Dirs is the log directories of a stopped broker.
type Dirs []logDir

type logDir struct {
	path                               string
	starts, watermarks, recoveryPoints map[string]int64 // checkpoints, by replica name
}

// OpenDirs reads the checkpoints of log directories.
func OpenDirs(paths []string) (dirs Dirs, err error) {
	for _, path := range paths {
		d := logDir{path: path}
		if d.starts, err = readCheckpoint(filepath.Join(path, "log-start-offset-checkpoint")); err != nil {
			return nil, err
		}
		if d.watermarks, err = readCheckpoint(filepath.Join(path, "replication-offset-checkpoint")); err != nil {
			return nil, err
		}
		d.recoveryPoints, err = readCheckpoint(filepath.Join(path, "recovery-point-offset-checkpoint"))
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, d)
	}
	return dirs, nil
}

// RaiseStart records a log start offset that Kafka had reached for the replica with a name such as orders-0, but
// may not have saved.
func (dirs Dirs) RaiseStart(name string, start int64) {
	for _, d := range dirs {
		d.starts[name] = max(d.starts[name], start)
	}
}

func readCheckpoint(file string) (map[string]int64, error) {
	data, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	offsets := map[string]int64{}
	for line := range strings.Lines(string(data)) {
		if f := strings.Fields(line); len(f) == 3 {
			if offsets[f[0]+"-"+f[1]], err = strconv.ParseInt(f[2], 10, 64); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
		}
	}
	return offsets, nil
}

// Log is one replica's segments. It implements compare.Log and is not safe for concurrent use.
type Log struct {
	// CommittedOnly ends the log at its high watermark, unless it ends at LeaderEnd. It is for a
	// replica that may not have been the leader.
	CommittedOnly bool
	LeaderEnd     int64
	// Replicated means that the partition has other replicas, which may start earlier.
	Replicated bool

	segments                        []segment
	start, watermark, recoveryPoint int64
	bounds                          *compare.Bounds
}

type segment struct {
	path    string
	base    int64
	salvage bool // skip invalid entries
}

// Log opens the replica with a name such as orders-0. corrupt lists the segments, as NAME/FILE,
// whose invalid entries the operator has given up.
func (dirs Dirs) Log(name string, corrupt []string) (*Log, error) {
	for _, d := range dirs {
		entries, err := os.ReadDir(filepath.Join(d.path, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		l := &Log{start: d.starts[name], watermark: d.watermarks[name], recoveryPoint: d.recoveryPoints[name]}
		for _, e := range entries {
			digits, suffix, _ := strings.Cut(e.Name(), ".")
			base, err := strconv.ParseInt(digits, 10, 64)
			if err != nil || suffix != "log" && suffix != "log.swap" {
				continue
			}
			// The cleaner's output replaces the segment of its name. Read skips the others it covers.
			if n := len(l.segments); n > 0 && l.segments[n-1].base == base {
				l.segments = l.segments[:n-1]
			}
			l.segments = append(l.segments, segment{filepath.Join(d.path, name, e.Name()), base, slices.Contains(corrupt, name+"/"+e.Name())})
		}
		return l, nil
	}
	return nil, fmt.Errorf("none of log.dirs has Kafka's directory %s: %w", name, fs.ErrNotExist)
}

var errCorrupt = errors.New("corrupt")

func (s segment) corrupt(cause error) error {
	return fmt.Errorf("%s is %w: %w", s.path, errCorrupt, cause)
}

// scan calls visit with each entry until it returns false or an error.
func (s segment) scan(ctx context.Context, visit func(entry []byte) (bool, error)) error {
	f, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	r := bufio.NewReaderSize(f, int(min(info.Size(), 256<<10)))
	for left := info.Size(); left >= compare.EntryPrefix && ctx.Err() == nil; {
		prefix, err := r.Peek(compare.EntryPrefix)
		if err != nil {
			return err
		}
		size := compare.EntrySize(prefix)
		if skip := s.givenUpAt(f, info.Size()-left, left, prefix); skip > 0 {
			_, err = r.Discard(int(skip))
			if err != nil {
				return err
			}
			left -= skip
			continue
		}
		if size == compare.EntryPrefix { // preallocated space
			break
		} else if size < compare.MinEntry || size > left {
			return s.corrupt(fmt.Errorf("invalid length at byte %d", info.Size()-left))
		}
		entry := make([]byte, size)
		if _, err := io.ReadFull(r, entry); err != nil {
			return err
		}
		if more, err := visit(entry); !more || err != nil {
			return err
		}
		left -= size
	}
	return ctx.Err()
}

// givenUpAt returns how many of the left bytes at a position the import has skipped for certain, or 0
// if it has kept the entry with this prefix.
func (s segment) givenUpAt(f io.ReaderAt, position, left int64, prefix []byte) int64 {
	if !s.salvage {
		return 0
	}
	offset, size := int64(binary.BigEndian.Uint64(prefix)), compare.EntrySize(prefix)
	if offset < s.base || offset-s.base > math.MaxInt32 || size < compare.MinEntry || size > left {
		return 1
	}
	entry := make([]byte, size)
	_, err := f.ReadAt(entry, position)
	if err == nil {
		err = validate(entry)
	}
	switch {
	case err == nil:
		return 0
	case errors.Is(err, record.ErrInvalidRecord): // its checksum confirms its length
		return size
	}
	return 1
}

// validate applies the import's rules to an entry.
func validate(entry []byte) error {
	if entry[compare.MagicAt] < 2 {
		_, err := record.NewCodecs(0).UpConvert(nil, entry, -1)
		return err
	}
	b, _, err := record.Next(entry)
	if err != nil {
		return err
	}
	return b.Check()
}

func (s segment) decode(entry []byte) ([]compare.Record, int64, error) {
	records, next, err := compare.Decode(entry)
	if err != nil {
		err = s.corrupt(err)
	}
	return records, next, err
}

// Bounds implements compare.Log. As in Kafka's recovery, a torn write ends the last segment.
// The first result is cached, so the exported fields must be set before the first call.
func (l *Log) Bounds(ctx context.Context) (compare.Bounds, error) {
	if l.bounds != nil {
		return *l.bounds, nil
	}
	b := compare.Bounds{Start: l.start, End: l.start, Floor: l.start}
	if len(l.segments) > 0 {
		last := l.segments[len(l.segments)-1]
		b.Start, b.End = max(l.start, l.segments[0].base), max(l.start, last.base)
		err := last.scan(ctx, func(entry []byte) (bool, error) {
			_, next, err := last.decode(entry)
			b.End = max(b.End, next)
			return true, err
		})
		isTornWrite := errors.Is(err, errCorrupt) && b.End >= l.watermark
		if err != nil && !isTornWrite {
			return b, err
		}
		if last.salvage { // the offsets of its last entries stay in use, even if those were given up
			b.End = max(b.End, l.watermark, l.recoveryPoint)
		}
	}
	if l.CommittedOnly && b.End != l.LeaderEnd {
		b.End = max(b.Start, min(b.End, l.watermark))
	}
	// Only another replica could have supplied records below this one's first segment.
	if !l.Replicated {
		b.Floor = b.Start
	}
	l.bounds = &b
	return b, nil
}

// segmentsFrom returns the segments that may hold an offset or later ones.
func (l *Log) segmentsFrom(offset int64) []segment {
	segments := l.segments
	// A .swap file may cover several of the following segments, so it is never skipped.
	for len(segments) > 1 && segments[1].base <= offset && !strings.HasSuffix(segments[0].path, ".swap") {
		segments = segments[1:]
	}
	return segments
}

// Read implements compare.Log.
func (l *Log) Read(ctx context.Context, from, to int64) iter.Seq2[*compare.Record, error] {
	return func(yield func(*compare.Record, error) bool) {
		var ends markers
		offset := from // lower offsets are not wanted, or a .swap file has supplied them
		more := from < to
		for _, s := range l.segmentsFrom(from) {
			if !more || s.base >= to {
				return
			}
			err := s.scan(ctx, func(entry []byte) (bool, error) {
				records, next, err := s.decode(entry)
				isTransactional := len(records) > 0 && records[0].Transactional
				if isTransactional && ends == nil { // only a log with transactions is read twice
					ends, err = l.readMarkers(ctx, offset)
				}
				if err != nil {
					return false, err
				}
				for i := 0; i < len(records) && more; i++ {
					r := &records[i]
					if r.Offset >= offset && r.Offset < to {
						r.Outcome = ends.outcome(r)
						more = yield(r, nil)
					}
				}
				offset = max(offset, next)
				more = more && offset < to
				return more, nil
			})
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// markers has the last marker of each run of equal outcomes, by producer.
type markers map[int64][]marker

type marker struct {
	offset  int64
	outcome compare.Outcome
}

// Positions in a batch of message format 2.
const (
	attributesAt   = 22 // the low byte
	maxTimestampAt = 35
	controlFlag    = 0x20
)

// readMarkers collects the transaction markers from an offset to the end of the log.
func (l *Log) readMarkers(ctx context.Context, from int64) (markers, error) {
	all := markers{}
	for _, s := range l.segmentsFrom(from) {
		err := s.scan(ctx, func(entry []byte) (bool, error) {
			if entry[compare.MagicAt] < 2 || entry[attributesAt]&controlFlag == 0 {
				return true, nil
			}
			records, _, err := s.decode(entry)
			for _, r := range slices.DeleteFunc(records, func(r compare.Record) bool { return r.Offset < from }) {
				m, runs := marker{r.Offset, compare.Committed}, all[r.Producer]
				if r.AbortMarker() {
					m.outcome = compare.Aborted
				}
				if n := len(runs); n > 0 && runs[n-1].outcome == m.outcome {
					runs = runs[:n-1]
				}
				all[r.Producer], from = append(runs, m), r.Offset+1
			}
			return true, err
		})
		if err != nil && !errors.Is(err, errCorrupt) { // Read reports that, unless it is a torn write
			return nil, err
		}
	}
	return all, nil
}

// outcome classifies a record by its producer's next marker. Offsets must rise between calls.
func (m markers) outcome(r *compare.Record) compare.Outcome {
	if !r.Transactional || r.Control {
		return compare.Committed
	}
	for len(m[r.Producer]) > 0 {
		if next := m[r.Producer][0]; next.offset > r.Offset {
			return next.outcome
		}
		m[r.Producer] = m[r.Producer][1:]
	}
	return compare.Undecided
}

// NewestBelow returns the time from which Kafka counts the retention of the segments that hold the
// offsets below end. That is a segment's modification time if it has no timestamps, or if the
// release ignores them, as those before 0.10.1 do.
func (l *Log) NewestBelow(ctx context.Context, end int64, useTimestamps bool) (time.Time, error) {
	var newest int64
	for _, s := range l.segmentsFrom(l.start) {
		if s.base >= end {
			break
		}
		var largest int64
		err := s.scan(ctx, func(entry []byte) (bool, error) {
			at := maxTimestampAt
			if entry[compare.MagicAt] == 1 {
				at = compare.MagicAt + 2
			}
			if useTimestamps && entry[compare.MagicAt] > 0 && len(entry) >= at+8 {
				largest = max(largest, int64(binary.BigEndian.Uint64(entry[at:])))
			}
			return useTimestamps, nil
		})
		if err != nil && !errors.Is(err, errCorrupt) {
			return time.Time{}, err
		}
		if largest == 0 {
			info, err := os.Stat(s.path)
			if err != nil {
				return time.Time{}, err
			}
			largest = info.ModTime().UnixMilli()
		}
		newest = max(newest, largest)
	}
	return time.UnixMilli(newest), nil
}
