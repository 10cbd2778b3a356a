package log

import (
	"fmt"
	"maps"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// This file has what is needed to copy part of a log elsewhere, and to continue from that copy.

// consistently repeats read until no segment was removed or replaced while it ran.
func consistently[T any](l *Log, read func(*view) (T, error)) (result T, err error) {
	l.replacing.RLock()
	defer l.replacing.RUnlock()
	for {
		v := l.view.Load()
		if v.closed {
			return result, fmt.Errorf("%s: %w", l.files.dir, ErrClosed)
		}
		result, err = read(v)
		if l.view.Load().gen == v.gen {
			return result, err
		}
	}
}

// Excerpt is a run of batches with what a reader needs besides them.
type Excerpt struct {
	Batches []byte
	Aborted []AbortedRange // the transactions that overlap Batches
	ModTime int64          // of the segment file, in milliseconds
}

// AbortedRange is an aborted transaction, from its first record to its marker.
type AbortedRange struct {
	ProducerID    int64
	First, Marker id.Offset
}

// ReadExcerpt is Read, and atomically describes the result.
func (l *Log) ReadExcerpt(f Fetch) (Excerpt, error) {
	return consistently(l, func(v *view) (e Excerpt, err error) {
		e.Batches, err = l.reader.read(v, f)
		if err != nil || len(e.Batches) == 0 {
			return e, err
		}
		first := record.Batch(e.Batches).BaseOffset()
		info, err := l.files.fs.Stat(segmentPath(l.files.dir, l.reader.segment(v, v.find(first)).base, logSuffix))
		if err != nil {
			return e, err
		}
		e.ModTime = info.ModTime.UnixMilli()
		found, err := l.files.abortedIn(v, first, LastOffset(e.Batches)+1)
		for _, a := range found {
			e.Aborted = append(e.Aborted, AbortedRange{a.ProducerID, a.First, a.marker})
		}
		return e, err
	})
}

// SegmentRange is the size of the segment with the offsets [Base, End).
type SegmentRange struct {
	Base, End id.Offset
	Bytes     int64
}

// SegmentRanges lists the segments, oldest first. Unlike Segments, it does not access the disk.
func (l *Log) SegmentRanges() []SegmentRange {
	v := l.view.Load()
	all := make([]SegmentRange, 0, len(v.sealed)+1)
	for _, s := range v.sealed {
		all = append(all, SegmentRange{s.base, s.next, s.size})
	}
	return append(all, SegmentRange{v.active.base, v.end, v.active.size})
}

// CleanedTo returns the offset up to which this log has completed a compaction.
func (l *Log) CleanedTo() id.Offset { return l.compaction.cleaned() }

// SizeFrom returns the size of the batch that holds an offset and of all later ones.
func (l *Log) SizeFrom(offset id.Offset) (int64, error) {
	return consistently(l, func(v *view) (size int64, _ error) {
		if offset >= v.end {
			return 0, nil
		}
		i := v.find(offset)
		size = v.active.size
		for _, s := range v.sealed[i:] {
			size += s.size
		}
		r := l.reader.segment(v, i)
		at, found, err := r.locate(max(offset, r.base))
		if !found {
			return size - r.size, err
		}
		return size - at.pos, err
	})
}

// ProducerScan lets ProducersAt resume where it stopped. The zero value is ready. It must be
// discarded when the log is truncated.
type ProducerScan struct {
	mu    sync.Mutex
	at    id.Offset
	state snapshot
}

// ProducersAt encodes, for SeedProducers, the producer state after the batches that end below an
// offset. It returns nil if there is none. Errors are as for Read.
func (l *Log) ProducersAt(at id.Offset, scan *ProducerScan) ([]byte, error) {
	// A replay of old batches brings back producers that have expired since, and those are dropped below.
	live := map[int64]bool{}
	for _, p := range l.Producers() {
		live[p.ID] = true
	}
	if len(live) == 0 && !l.Transactional() {
		return nil, nil
	}
	scan.mu.Lock()
	defer scan.mu.Unlock()
	s, err := consistently(l, func(v *view) (snapshot, error) {
		resume := scan.state
		scan.state = snapshot{} // a failed attempt leaves it partly updated
		return l.replayer.scanProducers(v, resume, scan.at, at)
	})
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(s.producers, func(pid int64, p *producer) bool { return !live[pid] && p.open == nil })
	scan.at = at
	scan.state = s
	return s.encode(), nil
}

// SeedProducers durably gives a log that was reset to start, and is still empty, the result of
// another log's ProducersAt(start). Other logs are unchanged. now is as for appends.
func (l *Log) SeedProducers(start id.Offset, state []byte, now int64) error {
	if len(state) == 0 {
		return nil
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.writable()
	switch {
	case err != nil:
		return err
	case len(v.sealed) > 0 || v.active.base != start:
		return nil // it was not reset to start, so it has a state of its own
	case v.end != start:
		return nil // the state would lack the batches since
	case len(l.producers.byID) > 0:
		return nil // it was seeded before
	}
	s, ok := decodeSnapshot(state)
	if !ok {
		return fmt.Errorf("%w: invalid producer state for offset %d", record.ErrCorrupt, start)
	}
	for _, p := range s.producers {
		p.lastSeen = now // the source may have had another cluster's clock
	}
	s.transactional = s.transactional || l.producers.transactional.Load()
	err = vfs.WriteFileAtomic(l.files.fs, segmentPath(l.files.dir, start, producersSuffix), s.encode())
	if err != nil {
		return err
	}
	l.producers.restore(snapshot{producers: s.producers, transactional: s.transactional})
	l.writer.settled = false
	return nil
}

// PadTo extends the log across a compaction hole, with a batch that has no records and ends at end.
// Equal logs get equal batches. now is as for appends.
func (l *Log) PadTo(end id.Offset, now int64) error {
	b, err := new(record.Codecs).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: record.NoTimestamp}})
	if err != nil {
		return err
	}
	b = record.Emptied(nil, b)
	record.Batch(b).Assign(end-1, max(l.LatestEpoch(), 0))
	_, err = l.AppendMirrored(b, now)
	return err
}
