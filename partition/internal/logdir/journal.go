package logdir

import (
	"context"
	"log/slog"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// MaintainJournal runs the directory's commit journal until ctx ends.
func (d *Dir) MaintainJournal(ctx context.Context) { d.journal.Maintain(ctx, d.journalFileBytes) }

// journalFileBytes is a quarter of the reserved space, or 0 if the journal is not to be used.
// Releases before Release03Level would ignore it after a crash.
func (d *Dir) journalFileBytes() int64 {
	if d.env.UnsyncedAcks || d.env.View().Level() < state.Release03Level || d.Offline() != nil || d.Full() != nil {
		return 0
	}
	if total, _ := d.env.Disk(d.Path); total > 0 {
		return reserveFor(total) / 4
	}
	return ReservedBytes / 4
}

// StopJournals syncs the journaled segments and removes the journals.
func (s *Set) StopJournals() {
	for _, d := range s.All {
		if err := d.journal.Stop(); err != nil {
			s.env.Log.Warn("failed to empty the commit journal; the next start replays it", slog.String("directory", d.Path), slog.Any("error", err))
		}
	}
}

// CommitJournal makes all journaled appends durable. If it returns false, each log must be synced.
func (d *Dir) CommitJournal() bool { return d.journal.Commit() }
