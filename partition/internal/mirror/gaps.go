package mirror

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A sink (sink.go) fills the copy, the local log of a mirrored partition, from the source cluster. This file keeps a
// compacted copy from retaining records that the source has deleted.

// gaps tracks offsets that the source compacted away before they were copied. They may have held
// tombstones or markers for records that the copy has, so an audit compares the two logs.
//
// noteGaps counts the responses that have gaps. Once the copy has caught up, the session runs an audit
// (audit.go), which either subtracts those that it has covered, or sets stale. A stale copy is rewound to its
// beginning. sink.mu guards the fields.
type gaps struct {
	unverified int // responses with gaps that no audit has covered
	// interrupted lists the transactions that were open at the first unverified gap, and first is
	// the log end offset at that time.
	interrupted []log.OpenTransaction
	first       id.Offset
	// harmlessUntil is the Boot time up to which a first pass over the log cannot miss a tombstone.
	harmlessUntil time.Duration
	stale         bool // an audit found records that the source has deleted or aborted
}

func (g *gaps) reason() string {
	if g.stale {
		return "the copy has records that the source deleted or aborted: it is set aside and copied again once all its replicas are in sync"
	}
	return "the source compacted records before they were copied: once the copy has caught up it is compared with the source, and copied again if it missed a deletion"
}

// inheritedGaps assumes that an earlier leader left an audit undone, unless a checkpoint shows otherwise.
func inheritedGaps(e *env.Env, r *replica.Replica) gaps {
	l, p := r.HealthyLog(), r.Meta.MirrorCheckpoint()
	m, ok := e.View().Mirror(r.Meta.Mirror())
	failback := ok && m.Failback && m.Checkpoint == nil && r.Row().RewindPending // the log is not a copy yet
	if l == nil || !r.Config().Compacts || failback || l.ReplacedBy() <= id.Offset(p.GetEnd()) {
		return gaps{}
	}
	return gaps{unverified: 1}
}

// noteGaps inspects batches that should begin at next, before they are appended.
func (s *sink) noteGaps(l *log.Log, batches []byte, next, sourceEnd id.Offset) error {
	found := false
	for b := range each(batches) {
		// Offsets are missing before the batch, or inside it.
		found = found || b.BaseOffset() > next || b.Count() <= int(b.LastOffsetDelta())
		next = b.LastOffset() + 1
	}
	if !found && l.LogEnd() > 0 {
		return nil
	}
	open, now := l.Producers().OpenTransactions(), s.env.Clock.Boot()
	s.mu.Lock()
	// An empty copy starts a first pass. The source keeps a new tombstone for delete.retention.ms, so gaps are
	// harmless for half of that time, unless the pass is interrupted or catches up earlier.
	if g := &s.gaps; l.LogEnd() == 0 {
		kept := time.Duration(min(s.replica.Config().DeletesKeptMs, 1<<40)) * time.Millisecond
		*g = gaps{harmlessUntil: now + kept/2}
	} else if now >= g.harmlessUntil {
		g.unverified++
		if g.unverified == 1 {
			g.interrupted, g.first = open, l.LogEnd()
		}
	}
	s.mu.Unlock()
	if !found {
		return nil
	}
	// Any record of the source may have replaced the missing ones, so no earlier state can be restored.
	// This raises ReplacedBy to sourceEnd. The 0 leaves the log's other compaction bound as it is.
	if err := l.FilledFrom(0, sourceEnd); err != nil {
		return localFault(s.replica.Faults.Check("record a compaction gap", l, err))
	}
	return nil
}

func (s *sink) auditFoundStale() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gaps.stale
}

// auditDue reports whether the copy has unverified gaps, and the records that may explain them.
func (s *sink) auditDue() bool {
	l := s.replica.HealthyLog()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gaps.unverified > 0 && s.fault == nil && s.sourceEnd >= 0 && l != nil && l.LogEnd() >= min(l.ReplacedBy(), s.sourceEnd)
}

// audit clears the gaps, or has the partition copied again. Copying continues meanwhile.
func (s *sink) audit(ctx context.Context, source *kafkaSource, throttle *env.Throttle) error {
	s.writing.Lock() // the log includes every gap that was counted
	s.mu.Lock()
	g := s.gaps
	s.mu.Unlock()
	s.writing.Unlock()
	if !g.stale {
		err := s.compareCompacted(ctx, source, throttle, g)
		g.stale = errors.Is(err, errStale)
		if g.stale {
			s.replica.Logger().Warn("the mirror missed a tombstone or a transaction marker; copying the partition again",
				slog.String("mirror", s.mirror))
		} else if err != nil {
			return err
		}
		s.mu.Lock()
		s.gaps.stale = g.stale
		if !g.stale {
			s.gaps.unverified, s.gaps.interrupted = max(s.gaps.unverified-g.unverified, 0), nil
		}
		s.mu.Unlock()
	}
	// A replica that is away would keep the stale records: its epochs and last batch match the new copy.
	if row := s.replica.Row(); g.stale && len(row.ISR) == len(row.Replicas) && s.mayCopy() {
		return s.requestRewind(ctx)
	}
	return nil
}

// compareCompacted returns errStale if consumers would build different tables from the two logs.
// It returns errNotYet, which is no fault, if copying stops or the leader epoch ends meanwhile.
func (s *sink) compareCompacted(ctx context.Context, source *kafkaSource, throttle *env.Throttle, g gaps) error {
	snap, err := s.replica.BeginRead(-1)
	if err != nil {
		return errNotYet
	}
	wait := func(d time.Duration) (stillCopying bool) {
		clock.Sleep(ctx, d)
		_, err := s.replica.BeginRead(snap.Epoch)
		return err == nil && ctx.Err() == nil && s.mayCopy()
	}
	fetch := s.probe(ctx, source, int64(max(throttle.Limit(scanBytes), minFetchBytes)))
	theirs := func(at id.Offset) ([]byte, error) {
		for wait(throttle.Delay(s.env.Clock.Boot())) {
			if batches, err := fetch(at); !errors.Is(err, kerr.ThrottlingQuotaExceeded) {
				throttle.Record(len(batches))
				return batches, err
			}
			clock.Sleep(ctx, minStepInterval)
		}
		return nil, errNotYet
	}
	start, _, err := source.watermarks(ctx, s.Key())
	if err != nil {
		return err
	}
	l, end := snap.Log, snap.Log.LogEnd()
	a := newAuditor(l, s.reader(l, scanBytes))
	if err := a.findMissing(theirs, max(start, l.LogStart()), end, g); err != nil || len(a.missing) == 0 {
		return err
	}
	// The source may have replaced the remaining keys with records that it received since.
	_, sourceEnd, err := source.watermarks(ctx, s.Key())
	if err != nil {
		return err
	}
	for l.LogEnd() < sourceEnd {
		if !wait(minStepInterval) || !s.healthy() {
			return errNotYet
		}
	}
	return a.explainMissing(end, l.LogEnd())
}

func (s *sink) healthy() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fault == nil
}
