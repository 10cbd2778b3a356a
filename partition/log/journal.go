package log

import (
	"errors"
	"log/slog"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
)

// After a power loss, a broker's latest records may be only in its commit journal, the write-ahead file that makes
// appends to many logs durable with one sync (package journal). Offline tools either read through WithJournals or call
// ReplayJournal first.

// WithJournals returns a file system for Inspect that includes journaled records. It changes nothing.
func WithJournals(fsys vfs.FS) vfs.FS { return journal.Overlay(fsys) }

// ReplayJournal moves journaled records into the logs below root, as the broker's next start would.
// The broker must be stopped.
func ReplayJournal(fsys vfs.FS, root string, logger *slog.Logger) error {
	if _, err := fsys.Stat(root); errors.Is(err, vfs.ErrNotExist) {
		return nil
	}
	j := journal.New(fsys, filepath.Clean(root), logger, func() bool { return false })
	defer j.Close()
	if err := j.Replay(); err != nil {
		return err
	}
	return errors.Join(j.Stop(), j.Held.ApplyAll())
}

// Journaled reports whether Sync would only commit the journal, which serves many logs at once.
func (l *Log) Journaled() bool {
	return !l.durability.dirUnsynced.Load() && journal.Covers(l.segments.current.Load().active.log)
}
