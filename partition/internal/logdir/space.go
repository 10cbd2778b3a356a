package logdir

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
)

// Replicas on a full disk reject appends. They transfer leadership to in-sync replicas that can
// write, and leave the ISR if enough members remain. If no replica can write, the leader stays to
// serve reads. Followers keep fetching without records, so that they apply the leader's deletions.
// Writes resume once space has been free for Config.RetryFailed.

// ReservedBytes is the space kept free for the metadata log (up to 64 MiB per file), its snapshots
// and retention. On a small disk the reserve is 5%, and a metadata log file half of that.
const ReservedBytes = 128 << 20

type fullDisk struct {
	why error
	at  time.Duration // Boot time
}

// Full returns an ErrStorage if the disk is full, and otherwise nil.
func (d *Dir) Full() error {
	if full := d.full.Load(); full != nil {
		return full.why
	}
	return nil
}

// Space returns the file system's size and the bytes available for records, or -1 if unknown.
func (d *Dir) Space() (total, usable int64) {
	total, usable = d.env.Disk(d.Path)
	switch {
	case d.Full() != nil:
		usable = 0
	case usable >= 0:
		usable = max(usable-reserveFor(total), 0)
	}
	return total, usable
}

func reserveFor(total int64) int64 { return min(ReservedBytes, total/20) }

// Short reports whether the disk is full or nearly so. Files within a delete delay are freed then.
// While the disk is marked full it may write a test file, and so wait for the disk.
func (d *Dir) Short() bool {
	total, usable := d.env.Disk(d.Path)
	return total > 0 && usable >= 0 && usable < 4*reserveFor(total) || d.Full() != nil && IsFull(d.probeWrite())
}

// Fits checks that a copy of that size leaves the reserve for metadata free.
func (d *Dir) Fits(bytes int64) error {
	if _, usable := d.Space(); usable >= 0 && bytes > usable {
		return fmt.Errorf("%w: %d bytes are needed in %s, and %d are available", errcode.ErrStorage, bytes, d.Path, usable)
	}
	return nil
}

// Admit returns nil if n bytes of records may be written now. It deducts them from an allowance, checks the
// free space when that is used up, and marks the disk full if the reserve is reached.
func (d *Dir) Admit(n int) error {
	if d.Full() == nil && d.admitAllowance.Add(-int64(n)) < 0 {
		if why := d.checkReserve(0); why != nil {
			d.MarkFull(why)
		}
	}
	return d.Full()
}

// CompactionGuard returns a function that a compaction calls with the bytes it processes. It fails
// well before the disk is full, since otherwise every attempt would fill the disks of all replicas
// at once. With little free space it allows half of it, because the compaction may free more.
func (d *Dir) CompactionGuard() func(n int) error {
	total, usable := d.env.Disk(d.Path)
	if total <= 0 || usable < 0 {
		return func(int) error { return nil }
	}
	least, unseen := min(usable/2, 3*reserveFor(total)), 0
	return func(n int) error {
		unseen += n
		if unseen < spaceCheckBytes {
			return nil
		}
		unseen = 0
		if _, left := d.env.Disk(d.Path); left >= 0 && left < least {
			return fmt.Errorf("%w: not enough space for the compacted segment: %d MiB were free in %s",
				errcode.ErrStorage, usable>>20, d.Path)
		}
		return nil
	}
}

// spaceCheckBytes is how much a compaction processes between checks of free space.
const spaceCheckBytes = 1 << 20

// checkReserve returns an error if less than 1+more times the reserve is free.
// It also renews the allowance of Admit.
func (d *Dir) checkReserve(more int64) error {
	total, usable := d.env.Disk(d.Path)
	if total <= 0 || usable < 0 {
		d.admitAllowance.Store(math.MaxInt64)
		return nil
	}
	kept := reserveFor(total)
	d.admitAllowance.Store((usable - kept) / 2) // others write there too
	if usable < kept*(1+more) {
		return fmt.Errorf("%w: %d MiB are free in %s, and %d MiB are reserved for metadata",
			errcode.ErrStorage, usable>>20, d.Path, kept>>20)
	}
	return nil
}

// MarkFull stops taking records.
func (d *Dir) MarkFull(why error) {
	if !d.full.CompareAndSwap(nil, &fullDisk{why, d.env.Clock.Boot()}) {
		return
	}
	d.env.Log.Error("the disk is full; rejecting writes and transferring leadership to other in-sync replicas until space is freed",
		slog.String("directory", d.Path), slog.Any("error", why))
	d.events.SpaceChanged() // notify the leaders immediately
	d.events.Unwritable()
}

// RejectsWrites says that some replica on the disk may be unable to write.
func (d *Dir) RejectsWrites() bool {
	return d.Full() != nil || d.env.Clock.Boot() < time.Duration(d.refusesUntil.Load())
}

// IsFull reports whether err means that the disk or its quota is full.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// checkSpace marks the disk full, or writable again once it has had space for RetryFailed.
func (d *Dir) checkSpace(now time.Duration) {
	full := d.full.Load()
	if full == nil {
		if why := d.checkReserve(0); why != nil {
			d.MarkFull(why)
		}
		return
	}
	d.lastShortAt = max(d.lastShortAt, full.at)
	// Twice the reserve must be free, so that the disk does not alternate between the two states.
	if d.checkReserve(1) != nil || d.probeWrite() != nil {
		d.lastShortAt = now
	}
	if now-d.lastShortAt >= d.env.RetryFailed {
		d.env.Log.Info("disk space is available again; accepting writes", slog.String("directory", d.Path))
		d.full.Store(nil)
		d.events.SpaceChanged()
	}
}
