package realdisk

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// Disk is one mounted file system.
type Disk struct {
	Dir string // the mount point

	set     *Set
	index   int
	mounted bool // guarded by set.mu
}

// call sends a request to the server. The caller holds set.mu.
func (d *Disk) call(r request) (s status, err error) {
	r.Disk = d.index
	if err = json.NewEncoder(d.set.requests).Encode(r); err == nil {
		err = d.set.responses.Decode(&s)
	}
	if err != nil {
		return s, fmt.Errorf("the disk server has exited: %w", err)
	}
	return s, nil
}

func (d *Disk) mount() error {
	if err := mountLoop(filepath.Join(d.set.drives, strconv.Itoa(d.index)), d.Dir, d.set.fileSystem, d.set.timing != nil); err != nil {
		return fmt.Errorf("cannot mount %s on %s (dmesg may say why): %w", d.set.fileSystem, d.Dir, err)
	}
	d.mounted = true
	return nil
}

// unmount returns once the loop device has detached, and so no cached page or queued write is left.
// It waits for killed processes to close their files.
func (d *Disk) unmount() error {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if d.mounted {
			if err := syscall.Unmount(d.Dir, 0); errors.Is(err, syscall.EBUSY) {
				continue
			} else if err != nil {
				return fmt.Errorf("cannot unmount %s: %w", d.Dir, err)
			}
			d.mounted = false
		}
		if s, err := d.call(request{Op: opStatus}); err != nil || !s.Attached {
			return err
		}
	}
	return fmt.Errorf("cannot unmount %s: a process still uses it", d.Dir)
}

// CutPower cuts the power of the disks and mounts them again. Each keeps a random part of the
// sectors written since its last flush.
//
// Flushes are held while kill runs. It must send SIGKILL to every process that uses the disks,
// because syncs succeed without effect afterwards. It must not wait for a process to exit.
func (s *Set) CutPower(disks []*Disk, random *rand.Rand, kill func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range disks {
		if _, err := d.call(request{Op: opHoldFlushes}); err != nil {
			return err
		}
	}
	kill()
	for _, d := range disks {
		keep := []float64{0, 0.5, 0.95, 1}[random.IntN(4)]
		if _, err := d.call(request{Op: opPowerOff, Keep: keep, Seed: random.Uint64()}); err != nil {
			return err
		}
	}
	var mounting errgroup.Group // journal replay is the slow part
	defer mounting.Wait()
	for _, d := range disks {
		if err := d.unmount(); err != nil {
			return err
		}
		if _, err := d.call(request{Op: opPowerOn}); err != nil {
			return err
		}
		mounting.Go(d.mount)
	}
	return mounting.Wait()
}

// Reject replaces the disk's rule. A power cut clears it.
func (d *Disk) Reject(rule Rule) error {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	_, err := d.call(request{Op: opReject, Rule: rule})
	return err
}

// Rejected returns how many writes the disk has ever rejected.
func (d *Disk) Rejected() (int, error) {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	s, err := d.call(request{Op: opStatus})
	return s.Rejected, err
}

// Writable reports whether the file system accepts changes. After a failed write to its own journal,
// it does not until it is mounted again.
func (d *Disk) Writable() bool { return os.Chtimes(d.Dir, time.Now(), time.Now()) == nil }

func (d *Disk) ballast() string { return filepath.Join(d.Dir, "ballast") }

// Fill allocates all but leave bytes of the free space, as another program might.
func (d *Disk) Fill(leave int64) error {
	d.set.mu.Lock()
	defer d.set.mu.Unlock()
	if !d.mounted { // the ballast would fill the host's disk
		return fmt.Errorf("%s is not mounted", d.Dir)
	}
	f, err := os.Create(d.ballast())
	if err != nil {
		return err
	}
	defer f.Close()
	// The file system needs some of the space that it reports, so the chunks shrink until none fits.
	for size, chunk := int64(0), int64(diskSize); chunk >= 4096; {
		var space syscall.Statfs_t
		if err := syscall.Fstatfs(int(f.Fd()), &space); err != nil {
			return err
		}
		if chunk > int64(space.Bavail)*int64(space.Bsize)-leave {
			chunk /= 2
			continue
		}
		switch err := allocate(f, size, chunk); {
		case err == nil:
			size += chunk
		case errors.Is(err, syscall.ENOSPC):
			chunk /= 2
		case !errors.Is(err, syscall.EINTR):
			return fmt.Errorf("cannot fill %s: %w", d.Dir, err)
		}
	}
	return nil
}

// Free durably undoes Fill, so that a power cut does not make the disk full again.
func (d *Disk) Free() error {
	f, err := os.OpenFile(d.ballast(), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
