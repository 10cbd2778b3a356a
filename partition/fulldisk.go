package partition

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
)

// The replicas on a full disk take no records. They give their leaderships to in-sync replicas that can write, and leave the ISRs in
// which enough others remain (tagLeave), so that nobody elects them or waits for them. Where nobody can write the leader stays, for its readers.
// All is as before once there has been room for Config.RetryFailed. Followers fetch on without records: what the leader deletes goes here too.

// keptFree is what records leave free of a disk, for all that must go on when it is full: the metadata log, whose files take up to 64 MiB each,
// its snapshots, and retention. Of a small disk it is a twentieth, and a file of the metadata log half of that.
const keptFree = 128 << 20

type fullDisk struct {
	why error
	at  time.Duration // Boot time
}

// Full says why the disk takes no records, as an ErrStorage; nil: it does.
func (d *disk) Full() error {
	if full := d.full.Load(); full != nil {
		return full.why
	}
	return nil
}

// room tells the bytes of the disk's file system, and how many of them records may take; -1: unknown.
func (d *disk) room() (total, usable int64) {
	total, usable = d.m.deps.Disk(d.path)
	switch {
	case d.Full() != nil:
		usable = 0
	case usable >= 0:
		usable = max(usable-kept(total), 0)
	}
	return total, usable
}

func kept(total int64) int64 { return min(keptFree, total/20) }

// admit says whether n bytes of records may be written now.
func (d *disk) admit(n int) error {
	if d.Full() == nil && d.left.Add(-int64(n)) < 0 {
		if why := d.lacks(0); why != nil {
			d.fill(why)
		}
	}
	return d.Full()
}

// lend gives room to a compaction, which tells the returned function of the bytes that it handles. It has to give up long before the disk counts as full: all replicas
// of its partition would stop their disks at once, at each attempt. Where little is free it may take half of that, since it may be what makes room.
func (d *disk) lend() func(n int) error {
	total, usable := d.m.deps.Disk(d.path)
	if total <= 0 || usable < 0 {
		return func(int) error { return nil }
	}
	least, unseen := min(usable/2, 3*kept(total)), 0
	return func(n int) error {
		if unseen += n; unseen < lookEvery {
			return nil
		}
		unseen = 0
		if _, left := d.m.deps.Disk(d.path); left >= 0 && left < least {
			return fmt.Errorf("%w: not enough space for the compacted segment: %d MiB were free in %s", ErrStorage, usable>>20, d.path)
		}
		return nil
	}
}

// lookEvery is after how many bytes a compaction looks at its disk again.
const lookEvery = 1 << 20

// lacks looks at the disk, and says what it lacks; more is asked for beyond what is kept free, as a multiple of it.
func (d *disk) lacks(more int64) error {
	total, usable := d.m.deps.Disk(d.path)
	if total <= 0 || usable < 0 {
		d.left.Store(math.MaxInt64)
		return nil
	}
	kept := kept(total)
	d.left.Store((usable - kept) / 2) // others write there too
	if usable < kept*(1+more) {
		return fmt.Errorf("%w: %d MiB are free in %s, and %d MiB are reserved for metadata", ErrStorage, usable>>20, d.path, kept>>20)
	}
	return nil
}

// fill stops taking records.
func (d *disk) fill(why error) {
	if !d.full.CompareAndSwap(nil, &fullDisk{why, d.m.deps.Clock.Boot()}) {
		return
	}
	d.m.log.Error("the disk is full; rejecting writes and transferring leadership to other in-sync replicas until space is freed",
		slog.String("directory", d.path), slog.Any("error", why))
	d.m.kickFetchers() // leaders hear of it now
	kick(d.m.refused)
}

// refuses says that some replica on the disk may be unable to write.
func (d *disk) refuses() bool {
	return d.Full() != nil || d.m.deps.Clock.Boot() < time.Duration(d.refusesUntil.Load())
}

// isFull says whether an error is the disk's for want of room.
func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// watchDisks is the goroutine that looks at the disks, and finds those that are lost or full.
func (m *Manager) watchDisks(ctx context.Context) {
	beat := clock.NewBeat(m.deps.Clock, m.cfg.checkEvery())
	defer beat.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			beat.Next()
		}
		for _, d := range m.disks {
			now := m.deps.Clock.Boot()
			if d.look(now); d.lost.Load() == nil {
				d.weigh(now)
			}
		}
		m.tellDirs()
	}
}

// relieveDisks is the goroutine that gives away the leaderships of replicas that cannot write. It touches no disk, for one may hang.
func (m *Manager) relieveDisks(ctx context.Context) {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.refused:
		case <-again:
		}
		again = nil
		if slices.ContainsFunc(m.disks, (*disk).refuses) {
			pause := m.cfg.checkEvery()
			if _, more := m.giveAway(ctx, "disk is full or rejects writes", (*replica).cannotWrite); more {
				pause = min(pause, proposePause) // some elections were refused: their partitions had just changed
			}
			again = time.After(pause)
		}
	}
}

// weigh notices that the disk is full, or has had room again for a while.
func (d *disk) weigh(now time.Duration) {
	full := d.full.Load()
	if full == nil {
		if why := d.lacks(0); why != nil {
			d.fill(why)
		}
		return
	}
	d.short = max(d.short, full.at)
	if d.lacks(1) != nil || d.try() != nil {
		d.short = now
	}
	if now-d.short >= d.m.cfg.RetryFailed {
		d.m.log.Info("disk space is available again; accepting writes", slog.String("directory", d.path))
		d.full.Store(nil)
		d.m.kickFetchers()
	}
}

// kickFetchers tells all leaders now what has changed here.
func (m *Manager) kickFetchers() {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, f := range m.fetchers {
		f.mu.Lock()
		f.looked = -m.cfg.sweepEvery()
		f.kickLocked()
		f.mu.Unlock()
	}
}
