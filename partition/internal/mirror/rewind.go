package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/fetcher"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A failback or resync rewinds each partition to the last record that the source provably has, and saves the rest in
// segment files.
//
// The leader finds the end of the common records, saves the later ones, truncates its log, and reports that to
// the metadata. The report starts a new leader epoch, in which the followers truncate too. Until then the row
// has RewindPending, so nothing is copied, and an interrupted rewind is repeated.
//
// The copy, or "ours", is the local log that a sink (sink.go) fills from the source cluster, "theirs". The row is
// the partition's metadata.

const (
	probeBytes       = 64 << 10
	scanBytes        = 1 << 20
	savedSegmentSize = 1 << 30
)

// saved describes the records that a rewind removed.
type saved struct {
	from, to id.Offset
	records  int64
	dir      string
}

// reader returns some batches of the copy or the source, from the one that holds an offset, or from the next.
type reader func(id.Offset) ([]byte, error)

// commonEnd finds, by bisection of [start, end), the end of the last batch that both logs have. It returns 0 if there
// is none.
func commonEnd(ours, theirs reader, start, end id.Offset) (common id.Offset, err error) {
	for at := end - 1; start < end; at = start + (end-start)/2 { // usually nothing diverged, and the first probe shows it
		a, err := ours(at)
		if err != nil {
			return 0, err
		}
		b, err := theirs(at)
		if err != nil {
			return 0, err
		}
		switch matched, differs := compare(a, b); {
		case matched <= at: // no match is proven here, so the search continues below
			end = at
		case differs:
			return matched, nil
		default:
			common, start = matched, matched
		}
	}
	return common, nil
}

func (s *sink) rewind(ctx context.Context, source *kafkaSource) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	snap, err := s.replica.Mirror.Begin()
	if err != nil {
		return localFault(err)
	}
	if m, ok := s.env.View().Mirror(s.mirror); !ok || !s.active(m) || !s.replica.Row().RewindPending {
		return nil
	}
	l := snap.Log
	start, end, err := source.watermarks(ctx, s.Key())
	if err != nil {
		return err
	}
	// keep is the log end after the rewind. Nothing is kept of a copy that an audit has found stale.
	var keep id.Offset
	if !s.auditFoundStale() {
		start = max(start, s.replica.Meta.ClientStart(l.LogStart()))
		keep, err = commonEnd(s.bothTiers(ctx, l, probeBytes), s.probe(ctx, source, probeBytes), start, min(l.LogEnd(), end))
		if err != nil {
			return err
		}
	}
	if err := s.setAside(ctx, snap, keep, "the copy does not match the source"); err != nil {
		return err
	}
	if keep < l.LogEnd() {
		// This lowers keep if object storage would retain part of a transaction that the source has not committed.
		if keep, err = s.beforeUncommitted(ctx, source, keep); err != nil {
			return err
		}
	}
	if keep < min(l.ReplacedBy(), l.LogEnd()) { // compaction dropped common records in favour of diverged ones
		keep = 0
	}
	if keep < l.LogEnd() {
		if err := s.replica.Mirror.Rewind(snap.Epoch, keep); err != nil {
			return localFault(err)
		}
	}
	s.mu.Lock()
	s.skipTo, s.sourceStart = 0, 0
	if keep == 0 {
		s.gaps = gaps{}
	}
	s.awaitedWatermark = 0
	s.mu.Unlock()
	// This clears the fault. The zero point verifies nothing, so the next fetch compares the logs again.
	s.succeed(point{}, true)
	return s.reportRewind(ctx, snap)
}

// setAside saves the log from an offset on, for the next reportRewind. s.writing is held.
func (s *sink) setAside(ctx context.Context, snap replica.Snapshot, from id.Offset, reason string) error {
	out, err := s.save(snap, s.bothTiers(ctx, snap.Log, scanBytes), max(from, s.replica.Meta.ClientStart(snap.Log.LogStart())))
	if err != nil {
		return localFault(err)
	}
	if out.from < out.to {
		s.unreported = out
		s.replica.Logger().Warn("set aside mirrored records; inspect them with barnabas log dump",
			slog.String("mirror", s.mirror), slog.String("reason", reason), slog.Int64("firstOffset", int64(out.from)),
			slog.Int64("lastOffset", int64(out.to-1)), slog.Int64("records", out.records),
			slog.String("directory", out.dir))
	}
	return nil
}

func (s *sink) reader(l *log.Log, maxBytes int) reader {
	return func(at id.Offset) ([]byte, error) {
		b, err := l.Read(log.Fetch{Offset: at, MaxBytes: maxBytes, UpTo: log.All, MinOneBatch: true})
		if err != nil {
			return nil, localFault(s.replica.Faults.Check("read the mirrored log", l, err))
		}
		return b, nil
	}
}

// probe returns a reader of the source's log. It repeats a fetch with a larger limit if the first batch does
// not fit.
func (s *sink) probe(ctx context.Context, source fetcher.Source, maxBytes int64) reader {
	return func(at id.Offset) ([]byte, error) {
		for size := maxBytes; ; {
			res, err := source.Fetch(ctx, &fetcher.Request{
				Changed: []replication.Position{{Key: s.Key(), Offset: at, MaxBytes: int32(size)}},
			})
			if err != nil {
				return nil, err
			}
			if len(res.Partitions) != 1 { // Kafka responds without partitions to a fetch that exceeds a quota
				return nil, kerr.ThrottlingQuotaExceeded
			}
			if err := kerr.ErrorForCode(res.Partitions[0].Code); err != nil {
				return nil, err
			}
			batches, need, err := decode(res.Partitions[0].Records)
			if len(batches) == 0 && err != nil {
				return nil, s.corrupt(at, err)
			}
			if need <= size || need > peerwire.MaxBatchBytes {
				return batches, nil
			}
			size = need
		}
	}
}

// save durably copies the log from an offset on into a directory that nothing deletes.
func (s *sink) save(snap replica.Snapshot, read reader, at id.Offset) (saved, error) {
	out := saved{from: at, to: snap.Log.LogEnd()}
	if at >= out.to {
		return out, nil
	}
	date := s.env.Clock.Now().UTC().Format("2006-01-02")
	dateAndEpoch := fmt.Sprint(date, "-epoch-", snap.Epoch)
	out.dir = filepath.Join(filepath.Dir(s.replica.Dir.Path), "diverged", dateAndEpoch, s.String())
	err := vfs.EnsureDir(s.env.FS, out.dir)
	for err == nil && at < out.to {
		at, err = s.saveSegment(&out, read, at)
	}
	return out, errors.Join(err, s.env.FS.SyncDir(out.dir))
}

func (s *sink) saveSegment(out *saved, read reader, at id.Offset) (next id.Offset, err error) {
	batches, err := read(at)
	if err != nil || len(batches) == 0 {
		return out.to, err
	}
	f, err := s.env.FS.Create(filepath.Join(out.dir, fmt.Sprintf("%020d.log", record.Batch(batches).BaseOffset())))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Sync(), f.Close()) }()
	for size := int64(0); len(batches) > 0 && size < savedSegmentSize; {
		if err := s.replica.Dir.Admit(len(batches)); err != nil {
			return 0, err
		}
		if _, err := f.WriteAt(batches, size); err != nil {
			return 0, err
		}
		size += int64(len(batches))
		for b := range each(batches) {
			at = b.LastOffset() + 1
			if !b.IsControl() {
				out.records += int64(b.Count())
			}
		}
		if batches, err = read(at); err != nil {
			return 0, err
		}
	}
	return at, nil
}
