package log

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// durability tracks how much of a log survives a power loss.
//
// Invariant: the records below synced are durable, as is the name of their segment. After a failed
// sync nothing more counts as durable, because the kernel may have dropped the pages.
type durability struct {
	logFiles
	// mu keeps the active file from being replaced or truncated during a sync. It is taken after the writer lock.
	mu sync.Mutex
	// synced is Log.SyncedEnd. It changes under mu, or while the log is being opened.
	synced atomic.Int64
	// dirUnsynced means that the name of the active segment may not be durable. It changes under mu.
	dirUnsynced atomic.Bool
	// failed is the first error after which the files may differ from the version. It is never cleared.
	failed atomic.Pointer[error]
}

func (d *durability) end() id.Offset { return id.Offset(d.synced.Load()) }

// setEnd records where the log is durable after it was opened, truncated or reset.
func (d *durability) setEnd(end id.Offset) { d.synced.Store(int64(end)) }

// rolled records that the active segment is new, and that its name was not synced.
func (d *durability) rolled() { d.dirUnsynced.Store(true) }

// advance records a sync that served many logs. mu is held.
func (d *durability) advance(end id.Offset) {
	if end > d.end() {
		d.setEnd(end)
		d.dirUnsynced.Store(false) // a roll syncs, so end is later than the last one
	}
}

// failure is Log.Failed.
func (d *durability) failure() error {
	if p := d.failed.Load(); p != nil {
		return *p
	}
	return nil
}

// fail makes the log reject writes until it is opened again.
func (d *durability) fail(what string, cause error) error {
	err := fmt.Errorf("%w: %s: %s: %w", ErrFailed, d.dir, what, cause)
	if d.failed.CompareAndSwap(nil, &err) {
		return err
	}
	return d.failure()
}

// syncLocked needs mu. Only the active segment can be dirty.
func (d *durability) syncLocked(v *version) (id.Offset, error) {
	if v.closed {
		return 0, ErrClosed
	}
	if err := d.failure(); err != nil {
		return 0, err
	}
	if d.end() == v.end {
		return v.end, nil
	}
	if err := d.syncActive(v); err != nil {
		return 0, d.fail("sync", err)
	}
	d.synced.Store(int64(v.end))
	return v.end, nil
}

// syncActive syncs the active segment and, at the same time, its name if that is new.
func (d *durability) syncActive(v *version) error {
	if !d.dirUnsynced.Load() {
		return v.active.log.Sync()
	}
	defer d.dirUnsynced.Store(false)
	named := make(chan error, 1)
	go func() { named <- d.fs.SyncDir(d.dir) }()
	err := v.active.log.Sync()
	return errors.Join(err, <-named)
}
