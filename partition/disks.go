package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// Replicas are spread over the directories of Config.Dirs, and a directory that is lost costs only those in it: they leave their ISRs and
// leaderships as any replica does whose disk failed. Which directory a replica lies in is found by looking; that one is missing, and not new,
// is known by its log end (logends.go). What was found is told to the others (telldirs.go).

// Dir is a directory that holds replicas, one of log.dirs.
type Dir struct {
	Path string
	Lost error // why it cannot be used in this run; nil: it can
}

// disk is a Dir at work, and the room that its file system has (room.go).
type disk struct {
	m        *Manager
	path     string
	number   int          // in Config.Dirs
	replicas atomic.Int64 // directories of replicas in it

	closed  *log.Closed // how the last run left the logs; set before the reconciler runs, nil after its first round
	volume  vfs.Volume  // set before the reconciler runs; nil: it cannot be synced as a whole
	kept    sync.Once   // see keep
	synced  atomic.Bool // as a whole, and no log that this process wrote to was closed since
	syncing sync.Mutex  // held while volume is synced: it tells an error once, and to one caller only
	apart   atomic.Bool // volume is not synced any more: it has told an error, or may be another one than the directory is on now

	deleting sync.Mutex // held while files are removed

	lost  atomic.Pointer[lostDisk]
	check atomic.Bool // one of its replicas has failed: do the others work?

	full  atomic.Pointer[fullDisk] // nil: records are taken
	left  atomic.Int64             // bytes of records until the disk is looked at again
	short time.Duration            // Boot time at which it last had no room; watchDisks'

	refusesUntil atomic.Int64 // Boot time up to which one of its replicas may count as refused (replica.refusedByDisk)
}

type lostDisk struct {
	why   error
	tried time.Duration // Boot time
	final bool          // until the next start
}

// errLost is in the error of each replica in a lost directory.
var errLost = errors.New("log directory is offline")

// open makes the directory and ends interrupted deletions.
func (d *disk) open() error {
	if err := vfs.EnsureDir(d.m.deps.FS, d.path); err != nil {
		return err
	}
	d.finishDeletes("deletion was interrupted by a broker restart")
	if err := log.ForgetMoves(d.m.deps.FS, d.path); err != nil {
		d.m.log.Warn("failed to remove partial copies left by replica moves", slog.String("directory", d.path), slog.Any("error", err))
	}
	var err error
	if d.volume, err = vfs.OpenVolume(d.m.deps.FS, d.path); err != nil && !errors.Is(err, vfs.ErrNoVolume) {
		return err
	}
	d.closed = log.ReadClosed(d.m.deps.FS, d.path)
	names, err := d.m.deps.FS.ReadDir(d.path)
	for _, name := range names {
		if _, _, ok := parseDir(name); ok {
			d.replicas.Add(1)
		}
	}
	return err
}

// keep makes durable, once for all logs, what a kill has left of them in memory. false: each log is synced when it is opened.
func (d *disk) keep() bool {
	d.kept.Do(func() {
		if d.volume == nil {
			return
		}
		err := d.volume.Sync()
		d.synced.Store(err == nil)
		if err != nil {
			d.m.log.Warn("file system sync failed", slog.String("directory", d.path), slog.Any("error", err))
		}
	})
	return d.synced.Load()
}

// started is called when all logs were opened for the first time.
func (d *disk) started() {
	d.closed.Close()
	d.closed = nil
	d.kept.Do(func() {}) // from now on others sync the volume
}

// usable says why nothing can be opened in the directory. One that was unmounted is missing, and must not be made anew beside its disk.
func (d *disk) usable() error {
	if lost := d.lost.Load(); lost != nil {
		return lost.why
	}
	_, err := d.m.deps.FS.Stat(d.path)
	return err
}

// lose stops all replicas in the directory.
func (d *disk) lose(why error, final bool) {
	why = fmt.Errorf("%w: %w: %s: %w", ErrStorage, errLost, d.path, why)
	if !d.lost.CompareAndSwap(nil, &lostDisk{why: why, tried: d.m.deps.Clock.Boot(), final: final}) {
		return
	}
	d.apart.Store(true)
	d.m.log.Error("log directory and its replicas are offline; the other directories remain in service", slog.String("directory", d.path), slog.Any("error", why))
	for _, r := range d.m.all() {
		if r.disk == d {
			r.fail("access the log directory", why)
		}
	}
}

// look finds out whether a directory is lost, or works again. The first is the node's own: it ends without it.
func (d *disk) look(now time.Duration) {
	lost := d.lost.Load()
	switch {
	case d.number == 0 || lost != nil && (lost.final || now-lost.tried < d.m.cfg.RetryFailed):
	case lost != nil:
		if err := d.try(); err != nil && !isFull(err) {
			d.lost.Store(&lostDisk{why: lost.why, tried: now})
			return
		}
		d.m.log.Info("log directory is back online", slog.String("directory", d.path))
		d.lost.Store(nil)
	case d.check.Swap(false) || d.usable() != nil:
		if err := d.try(); err != nil && !isFull(err) {
			d.lose(err, false)
		}
	}
}

// try writes as much as a batch or so: not every limit shows in what is free.
func (d *disk) try() error {
	name := filepath.Join(d.path, "barnabas.room")
	err := vfs.WriteFileAtomic(d.m.deps.FS, name, aBatch)
	for _, n := range []string{name, name + ".tmp"} {
		if gone := d.m.deps.FS.Remove(n); !errors.Is(gone, vfs.ErrNotExist) {
			err = errors.Join(err, gone)
		}
	}
	return err
}

var aBatch = make([]byte, 1<<20)

func dirName(tp id.TopicPartition) string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// place finds the disk of a replica: where it is; else where it was lost; else, for a new one, where the fewest are.
func (m *Manager) place(tp id.TopicPartition, topic id.TopicID, conf *topicConfig) *disk {
	if len(m.disks) == 1 {
		return m.disks[0]
	}
	m.placing.Lock()
	defer m.placing.Unlock()
	var have []*disk
	var named, lost, fewest *disk
	told := m.toldDisk(partitionKey{topic, tp.Partition})
	for _, d := range m.disks {
		dir := filepath.Join(d.path, dirName(tp))
		if d.lost.Load() != nil {
			if lost == nil || d == told {
				lost = d
			}
			continue
		}
		if _, err := m.deps.FS.Stat(dir); !errors.Is(err, vfs.ErrNotExist) {
			named = d // claimDir finds out whose it is
			if got, err := log.ReadMetadata(m.deps.FS, dir); err == nil && got == topic {
				have = append(have, d)
			}
		}
		if fewest == nil || d.worth().less(fewest.worth()) {
			fewest = d
		}
	}
	switch {
	case len(have) > 0:
		return m.longest(have, tp, topic, conf)
	case named != nil:
		return named
	case lost != nil && (lost == told || m.ends.of(partitionKey{topic, tp.Partition}).end > 0):
		return lost
	}
	if w := m.moves.want(tp); w != nil { // an operator said where
		m.moves.drop(tp)
		fewest = w.to
	}
	fewest.replicas.Add(1)
	return fewest
}

// worth orders disks for a new replica: one that is full goes last.
func (d *disk) worth() worth { return worth{d.full.Load() != nil, d.replicas.Load()} }

type worth struct {
	full     bool
	replicas int64
}

func (a worth) less(b worth) bool {
	if a.full != b.full {
		return b.full
	}
	return a.replicas < b.replicas
}

// longest chooses among several copies of one replica, and sets the others aside. Copies come about when a directory is taken out of log.dirs for a
// while: the replica is then made anew in another.
func (m *Manager) longest(have []*disk, tp id.TopicPartition, topic id.TopicID, conf *topicConfig) *disk {
	if len(have) == 1 {
		return have[0]
	}
	best, most := have[0], reach{-1, -1}
	for _, d := range have {
		l, _, err := log.Open(m.deps.FS, filepath.Join(d.path, dirName(tp)), conf.log, m.logNow())
		if err != nil {
			m.log.Error("failed to open a duplicate replica directory", slog.String("directory", d.path), slog.Any("error", err))
			continue
		}
		if reach := reachOf(l); most.less(reach) {
			best, most = d, reach
		}
		_ = l.Close() // it is opened again, or not used
	}
	for _, d := range have {
		if d == best {
			continue
		}
		to, err := log.SetAside(m.deps.FS, filepath.Join(d.path, dirName(tp)), encodeID(topic))
		if err != nil {
			m.log.Error("failed to rename the shorter duplicate of a replica directory", slog.String("directory", d.path), slog.Any("error", err))
			continue
		}
		m.log.Warn("renamed the shorter duplicate of a replica directory", slog.String("to", to), slog.String("kept", best.path))
	}
	return best
}

// DiskInfo describes a directory of replicas.
type DiskInfo struct {
	Dir           string // as in log.dirs
	Total, Usable int64  // bytes of its file system, and how many of them records may take; -1: unknown
	// Lost says why its replicas cannot be used, Full why they take no records, both as an ErrStorage; nil: they can, they do.
	Lost, Full error
}

// Failed is how many replicas cannot use their logs, and why one of them cannot. They are tried again, and others lead meanwhile.
func (m *Manager) Failed() (n int, why error) {
	for _, r := range m.all() {
		r.mu.Lock()
		if r.s.role == failed {
			if n++; why == nil {
				why = fmt.Errorf("%s: %w", r, r.s.failure)
			}
		}
		r.mu.Unlock()
	}
	return n, why
}

// Sound says that each replica here has its log open, and misses none of the records that it is known to have had.
func (m *Manager) Sound() bool {
	return !slices.ContainsFunc(m.all(), func(r *replica) bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.s.log == nil || r.s.role == failed || r.s.damagedAt >= 0 || r.s.lostBelow > 0
	})
}

// Disks lists Config.Dirs.
func (m *Manager) Disks() []DiskInfo {
	out := make([]DiskInfo, len(m.disks))
	for i, d := range m.disks {
		out[i] = DiskInfo{Dir: filepath.Dir(d.path), Total: -1, Usable: -1, Full: d.Full()}
		if lost := d.lost.Load(); lost != nil {
			out[i].Lost = lost.why
		} else {
			out[i].Total, out[i].Usable = d.room()
		}
	}
	return out
}
