package datadir

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Disk is a log directory after the first. Each opens on its own goroutine, because any can hang.
type Disk struct {
	Path string
	hung bool // OpenDisks stopped waiting for it

	// The goroutine owns the rest until it closes opened.
	opened chan struct{}
	dir    *Dir   // nil after an error
	mount  string // empty after an error
	err    error
}

func (d *Dir) beginOpening(path string, adopt bool, mountPoint func(string) string) *Disk {
	disk, before := &Disk{Path: path, opened: make(chan struct{})}, d.mountOf(path)
	tracked := func(path string) string {
		defer vfs.TrackerOf(d.FS).Track("stat", path).Done()
		return mountPoint(path)
	}
	go func() {
		defer close(disk.opened)
		if disk.dir, disk.err = d.openDisk(path, before, adopt, tracked); disk.err == nil {
			disk.mount = tracked(path)
		}
	}()
	return disk
}

// diskStallPoll is how often the startup looks for an operation that hangs.
const diskStallPoll = 100 * time.Millisecond

// awaitUnlessHung limits each operation and not the total, because a slow disk needs several syncs.
func (disk *Disk) awaitUnlessHung(operations *vfs.Tracker, timeout time.Duration) {
	path := filepath.Clean(disk.Path)
	// Opening a directory may also sync its parent.
	isOurs := func(s vfs.DiskStall) bool { return within(filepath.Clean(s.Path), path) || within(path, s.Path) }
	for !disk.hung {
		select {
		case <-disk.opened:
			return
		case <-time.After(diskStallPoll):
			disk.hung = slices.ContainsFunc(operations.DiskStalls(timeout), isOurs)
		}
	}
}

// PartitionsDir is the directory of the disk's replicas.
func (disk *Disk) PartitionsDir() string { return filepath.Join(disk.Path, "partitions") }

// HungDisks returns the directories for which OpenDisks did not wait. Their owner and mount point are
// unverified, so nothing may access one until its Await has succeeded.
func (d *Dir) HungDisks() []*Disk {
	return slices.DeleteFunc(slices.Clone(d.disks), func(disk *Disk) bool { return !disk.hung })
}

// WithoutHung returns the log directories that are not among HungDisks.
func (d *Dir) WithoutHung(dirs []string) []string {
	return slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool {
		return slices.ContainsFunc(d.HungDisks(), func(disk *Disk) bool { return disk.Path == dir })
	})
}

// Await waits until the disk responds, and returns why it must not be used.
func (disk *Disk) Await() error {
	if <-disk.opened; disk.err != nil {
		return disk.err
	}
	return vfs.EnsureDir(disk.dir.FS, disk.PartitionsDir())
}

// close releases the lock, in the background if the disk still hangs.
func (disk *Disk) close() error {
	release := func() error {
		if <-disk.opened; disk.err != nil {
			return nil
		}
		return disk.dir.Close()
	}
	select {
	case <-disk.opened:
		return release()
	default:
		go func() { _ = release() }() // nobody is left to report it to
		return nil
	}
}
