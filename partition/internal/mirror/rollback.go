package mirror

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// A failover makes the copy, this cluster's mirrored log, writable without the source. It must not leave a
// transaction committed in some partitions and open in others. It therefore returns to the mirror's checkpoint: log
// ranges and group offsets of the source that the copy fully contains, stored in the metadata. The copy keeps those
// records even if the source deletes them, and their ends include the same transactions everywhere.
//
// Each leader's sink (sink.go) saves its records from the first commit marker beyond that end to files, truncates
// its log there, and reports that to the metadata, as a rewind does (rewind.go). Status.RolledBack then shows that
// the partition is ready to become writable.

// rollback records that the log, at a given leader epoch and end, has no commit marker at or above
// checkpointEnd.
type rollback struct {
	point
	checkpointEnd id.Offset
}

// serveFailovers has its own goroutine, because the link's may be waiting for the lost source.
func (l *link) serveFailovers(ctx context.Context) {
	for clock.Sleep(ctx, minStepInterval) {
		if m, ok := l.env.View().Mirror(l.name); ok && m.Failover != nil {
			parallel.Each(l.pruneSinks(), parallelRewinds, func(s *sink) {
				if err := s.rollBack(ctx); err != nil {
					s.fail(err)
				}
			})
		}
	}
}

// wantedRollback returns the state that a failover in progress requires of the log, or false if it
// requires none.
// The checkpoint is the one that the failover has chosen. It requires none if that does not cover the topic.
func (s *sink) wantedRollback(snap replica.Snapshot) (rollback, bool) {
	v := s.env.View()
	m, mirrored := v.Mirror(s.mirror)
	t, exists := v.TopicByID(s.replica.TopicID)
	if !mirrored || !exists || !m.FailingOver(t.Name) {
		return rollback{}, false
	}
	p := t.InCheckpoint(m.Failover, s.replica.ID.Partition)
	return rollback{point{snap.Epoch, snap.Log.LogEnd()}, id.Offset(p.GetEnd())}, p != nil && p.End >= 0
}

// rollBack sets the log aside from the first commit marker that the failover's checkpoint excludes.
// It is complete when a call in the next leader epoch finds that the followers have truncated too.
func (s *sink) rollBack(ctx context.Context) error {
	if !s.writing.TryLock() { // a rewind may be waiting for the source
		return nil
	}
	defer s.writing.Unlock()
	snap, err := s.replica.BeginRead(-1)
	if err != nil {
		return localFault(err)
	}
	wanted, ok := s.wantedRollback(snap)
	if !ok || s.rolledBack == wanted {
		return nil
	}
	if l := snap.Log; l.Producers().Transactional() || s.replica.Row().Rewind != nil {
		if _, err := s.replica.Mirror.Begin(); err != nil {
			return localFault(err)
		}
		if err := s.dropCommits(ctx, snap, max(wanted.checkpointEnd, l.LogStart())); err != nil {
			return err
		}
	}
	// s.unreported describes the records that dropCommits has set aside, until the metadata has its report.
	// The report ends the leader epoch, so a later call records the completion.
	if s.unreported != (saved{}) {
		return s.reportRewind(ctx, snap)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rolledBack = wanted
	return nil
}

// dropCommits truncates the log at the first commit marker from an offset on.
func (s *sink) dropCommits(ctx context.Context, snap replica.Snapshot, from id.Offset) error {
	for b, err := range scan(s.reader(snap.Log, scanBytes), from, snap.Log.LogEnd()) {
		if err != nil {
			return err
		}
		if m, ok := b.Marker(); !ok || !m.Commit {
			continue
		}
		if err := s.setAside(ctx, snap, b.BaseOffset(), "a failover returns to the last consistent state"); err != nil {
			return err
		}
		if err := s.replica.Mirror.Rewind(snap.Epoch, b.BaseOffset()); err != nil {
			return localFault(err)
		}
		break
	}
	return nil
}
