package logdir

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// A failed log directory takes only its own replicas offline; they give up leadership and leave
// their ISRs. A replica's directory is found by searching, and the EndCheckpoint distinguishes a
// missing replica from a new one.
//
// Each directory has a commit journal, which makes appends to many logs durable with one sync, and is replayed into
// the segments after a crash (journal.go). A description is the saved state of a log, from which it opens without a
// scan. The volume is the directory's whole file system, which one syncfs makes durable.

// Dir is one log directory.
//
// It is online while lost is nil. Check takes any but the first offline when a write test fails, and brings it
// back once a test and a replay of the journal succeed. An offline directory serves nothing. Independently of that,
// it may be full, and reject records (space.go), or hung, and wait for a disk that does not respond. Between open and
// Started, logs may be opened without a scan.
type Dir struct {
	env      *env.Env
	events   *Events
	Path     string
	Number   int          // in Config.Dirs
	replicas atomic.Int64 // directories of replicas in it

	closed       *log.Closed // how the last run left the logs; set before the reconciler runs, nil after its first scan
	volume       vfs.Volume  // set before the reconciler runs; nil if syncfs is unavailable; guarded by syncing
	startupSync  sync.Once   // see syncAtStartup
	synced       atomic.Bool // syncfs has run, and no log that this process wrote to was closed since
	syncing      sync.Mutex  // serializes volume syncs, which report an error only once
	noVolumeSync atomic.Bool // volume is unusable: a sync failed, or the disk may have been remounted

	// Descriptions spare a start after a crash from scanning the logs. They are used only until started is set: a log
	// that is reopened after a disk error is scanned.
	Descriptions *log.DescriptionStore
	started      atomic.Bool

	journal *journal.Journal
	ends    *EndCheckpoint // Set.Ends

	rolls   chan struct{} // log.Config.RollSlots
	workers chan struct{} // semaphore of the logs that are being opened or closed
	probing chan struct{} // held by probeWrite

	deleteFailed atomic.Bool
	deleting     sync.Mutex // held while files are removed

	lost     atomic.Pointer[lostDisk]
	probeDue atomic.Bool // a write test is due, because a replica failed

	hung  atomic.Bool // see Hung
	waits waits       // see Overloaded

	full           atomic.Pointer[fullDisk] // nil: records are taken
	admitAllowance atomic.Int64             // bytes to admit before free space is checked again
	lastShortAt    time.Duration            // Boot time at which space was last short; only Check uses it

	refusesUntil atomic.Int64 // Boot time until which a replica may be rejecting writes
}

// lostDisk is why a directory is offline.
type lostDisk struct {
	why   error
	tried time.Duration // Boot time of the failure, or of the last attempt to bring it back
	final bool          // it stays offline until the next start
}

// ErrOffline is in the error of each replica in a lost directory.
var ErrOffline = errors.New("log directory is offline")

// open makes the directory, replays its journal and ends interrupted deletions.
func (d *Dir) open() error {
	if err := vfs.EnsureDir(d.env.FS, d.Path); err != nil {
		return err
	}
	d.FinishDeletes("deletion was interrupted by a broker restart")
	if err := log.ForgetMoves(d.env.FS, d.Path); err != nil {
		d.env.Log.Warn("failed to remove partial copies left by replica moves",
			slog.String("directory", d.Path), slog.Any("error", err))
	}
	var err error
	d.volume, err = vfs.OpenVolume(d.env.FS, d.Path)
	if errors.Is(err, vfs.ErrNoVolume) {
		d.env.Log.Info("syncing each log separately: syncfs needs Linux 5.17 and ext4, XFS or Btrfs",
			slog.String("directory", d.Path))
	} else if err != nil {
		return err
	}
	if err := d.journal.Replay(); err != nil {
		return err
	}
	d.closed = log.ReadClosed(d.env.FS, d.Path)
	d.Descriptions.Load()
	if d.journal.FoundCorruption() { // the segments may lack records that the descriptions include
		d.removeDescriptions()
	}
	return d.countReplicas()
}

// removeDescriptions removes the saved descriptions. No goroutine may be writing them.
func (d *Dir) removeDescriptions() {
	err := d.Descriptions.Remove()
	if err != nil {
		d.env.Log.Warn("failed to remove the saved log descriptions", slog.String("directory", d.Path), slog.Any("error", err))
	}
}

func (d *Dir) countReplicas() error {
	names, err := d.env.FS.ReadDir(d.Path)
	var n int64
	for _, name := range names {
		if _, _, ok := ParseName(name); ok {
			n++
		}
	}
	d.replicas.Store(n)
	return err
}

// syncAtStartup syncs the file system once, to persist what a killed process left in the page
// cache. If it returns false, each log must be synced when opened. With flush.on.ack=false that may be
// gigabytes, and a single sync of them would count as a hang.
func (d *Dir) syncAtStartup() bool {
	d.startupSync.Do(func() {
		d.synced.Store(!d.env.UnsyncedAcks && d.SyncVolume())
	})
	return d.synced.Load()
}

// Started is called when all logs were opened for the first time.
func (d *Dir) Started() {
	d.started.Store(true)
	d.closed.Close()
	d.closed = nil
	d.startupSync.Do(func() {}) // from now on others sync the volume
}

// usable returns an error if the directory is offline or missing. An unmounted directory must not
// be recreated on the parent file system.
func (d *Dir) usable() error {
	if lost := d.lost.Load(); lost != nil {
		return lost.why
	}
	_, err := d.env.FS.Stat(d.Path)
	return err
}

// takeOffline stops all replicas in the directory. If final, it stays offline until a restart.
func (d *Dir) takeOffline(why error, final bool) {
	why = fmt.Errorf("%w: %w: %s: %w", errcode.ErrStorage, ErrOffline, d.Path, why)
	if !d.lost.CompareAndSwap(nil, &lostDisk{why: why, tried: d.env.Clock.Boot(), final: final}) {
		return
	}
	d.noVolumeSync.Store(true)
	d.env.Log.Error("log directory and its replicas are offline; the other directories remain in service",
		slog.String("directory", d.Path), slog.Any("error", why))
	d.events.Offline(d, why)
	d.detach()
}

// Check detects that the directory has failed, filled up or recovered.
func (d *Dir) Check() {
	now := d.env.Clock.Boot()
	d.checkHealth(now)
	if d.Offline() == nil {
		d.checkJournal()
		d.checkWriteCache()
		d.checkSpace(now)
	}
}

// checkHealth takes a failed directory offline, or a recovered one online. It skips the first
// directory, whose failure stops the node.
func (d *Dir) checkHealth(now time.Duration) {
	lost := d.lost.Load()
	switch {
	case d.Number == 0 || lost != nil && (lost.final || now-lost.tried < d.env.RetryFailed):
	case lost != nil: // a retry is due; a disk that is only full counts as working
		if err := d.probeWrite(); err != nil && !IsFull(err) || !d.reopen() {
			d.lost.Store(&lostDisk{why: lost.why, tried: now})
			return
		}
		d.env.Log.Info("log directory is back online", slog.String("directory", d.Path))
		d.lost.Store(nil)
		d.events.Online(d)
	case d.probeDue.Swap(false) || d.usable() != nil: // a replica had an I/O error, or the directory is missing
		if err := d.probeWrite(); err != nil && !IsFull(err) {
			d.takeOffline(err, false)
		}
	}
}

// reopen replays the journal of an offline directory. After a failure it keeps no file open, because a
// hang may have made the file unusable.
func (d *Dir) reopen() bool {
	err := d.journal.Replay()
	if err == nil {
		err = d.countReplicas()
	}
	if err != nil {
		d.env.Log.Warn("log directory accepts writes but stays offline; will retry",
			slog.String("directory", d.Path), slog.Any("error", err))
		d.journal.Detach()
	}
	return err == nil
}

// probeWrite writes a batch-sized test file, because free space does not reflect every limit. It reads the
// file back, which tells a disk that fails all reads from one with a bad block.
//
// Only one probe runs at a time. Concurrent ones would rename and remove each other's file, and so fail on a
// sound disk.
func (d *Dir) probeWrite() error {
	d.probing <- struct{}{}
	defer func() { <-d.probing }()
	name := filepath.Join(d.Path, "barnabas.room")
	fsys := d.journal.FS // a detached journal rejects all changes
	err := vfs.WriteFileAtomic(fsys, name, probeData[:])
	if err == nil {
		err = readFromDisk(fsys, name)
	}
	for _, n := range []string{name, name + ".tmp"} {
		if gone := fsys.Remove(n); err == nil && !errors.Is(gone, vfs.ErrNotExist) {
			err = gone
		}
	}
	return err
}

// readFromDisk reads the first block of a synced file, past the page cache.
func readFromDisk(fsys vfs.FS, name string) error {
	f, err := fsys.Open(name)
	if err != nil {
		return err
	}
	vfs.Evict(f)
	_, err = vfs.ReadAt(f, make([]byte, vfs.BlockSize), 0)
	return errors.Join(err, f.Close())
}

// probeData is an array, because a heap allocation would bring every command closer to a garbage collection.
var probeData [1 << 20]byte

// SyncVolume syncs the directory's whole file system with one syncfs call. If it returns false, each log must be
// synced separately.
func (d *Dir) SyncVolume() bool { return d.journal.SyncVolume() }

func (d *Dir) syncVolume() bool {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	if d.volume == nil || d.noVolumeSync.Load() {
		return false
	}
	err := d.volume.Sync()
	if err != nil {
		d.noVolumeSync.Store(true)
		d.env.Log.Warn("file system sync failed; syncing each log separately from now on",
			slog.String("directory", d.Path), slog.Any("error", err))
	}
	return err == nil
}

// Offline returns the error that took the directory out of service, or nil.
func (d *Dir) Offline() error {
	if lost := d.lost.Load(); lost != nil {
		return lost.why
	}
	return nil
}

// Hung reports whether the replicas wait for a disk that is not responding: their own, or that of the metadata.
func (d *Dir) Hung() bool { return d.hung.Load() }

// SetHung sets what Hung returns.
func (d *Dir) SetHung(hung bool) { d.hung.Store(hung) }

// Suspect schedules a write test, because one of the directory's replicas had an I/O error.
func (d *Dir) Suspect() { d.probeDue.Store(true) }

// WriteRejected records a failed write that left its log intact. first says that the replica could write until now.
func (d *Dir) WriteRejected(first bool) {
	d.Suspect()
	d.refusesUntil.Store(int64(d.env.Clock.Boot() + d.env.RetryFailed))
	if first {
		d.events.Unwritable()
	}
}

// LogClosed records that a log was closed, possibly with unsynced data.
func (d *Dir) LogClosed() { d.synced.Store(false) }

// AddReplicas adjusts and returns the number of replica directories, which placement balances.
func (d *Dir) AddReplicas(n int64) int64 { return d.replicas.Add(n) }

// TakeWorker waits for a free worker to open or close a log.
func (d *Dir) TakeWorker() (release func()) {
	d.workers <- struct{}{}
	return func() { <-d.workers }
}

// LogConfig completes a topic's log configuration for this directory.
func (d *Dir) LogConfig(c log.Config) log.Config {
	c.RollSlots = d.rolls
	return c
}

// OpenClean opens a log from the record of a clean shutdown or a saved description. It returns nil if the log needs a
// scan.
func (d *Dir) OpenClean(path string, c log.Config) (*log.Log, error) {
	if err := d.usable(); err != nil {
		return nil, err
	}
	// The saved descriptions hold only at startup, and only for a log that the journal has nothing to add to.
	if d.started.Load() || d.journal.Unapplied.Has(path) {
		return nil, nil
	}
	l := d.Descriptions.Open(d.closed, path, c, d.env.LogNow())
	if l == nil || l.SyncedEnd() == l.LogEnd() {
		return l, nil
	}
	// A killed process may have left the last records only in the page cache.
	if d.syncAtStartup() && l.SyncedTo(l.Mark()) {
		return l, nil
	}
	if _, err := l.Sync(); err != nil {
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

// Recover opens or creates a log that OpenClean did not return.
func (d *Dir) Recover(path string, c log.Config) (*log.Log, log.Recovery, error) {
	// The journal may have kept records for this log: held ones if it had an unreadable block, and unapplied ones
	// if the log's directory was elsewhere. Both are written before the log is scanned.
	if err := d.journal.Held.Apply(path); err != nil {
		return nil, log.Recovery{}, err
	}
	if err := d.reapply(path, c.TopicID); err != nil {
		return nil, log.Recovery{}, err
	}
	c.Synced = d.syncAtStartup()
	return log.Open(d.env.FS, path, c, d.env.LogNow())
}

// EndShutdown completes the record of a clean shutdown. That supersedes the descriptions, unless some logs were never opened.
func (d *Dir) EndShutdown(c *log.Closing) error {
	err := c.End()
	if err == nil && d.started.Load() {
		d.removeDescriptions()
	}
	return err
}

// BeginShutdown starts the record of a clean shutdown. It returns nil if the directory is offline, or startup is
// incomplete and the previous record still applies.
func (d *Dir) BeginShutdown() *log.Closing {
	if d.Offline() != nil || d.closed != nil {
		return nil
	}
	return log.CloseAll(d.env.FS, d.Path)
}
