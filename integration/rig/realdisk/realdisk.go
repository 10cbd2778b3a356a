// Package realdisk provides Linux file systems on disks that can lose power, reject writes and fill
// up, and that can be as slow as a modelled device:
//
//	program -> ext4 or XFS -> loop device -> FUSE file -> disk server -> sparse image
//
// It formats only images that it created, and uses only loop devices that are free.
//
// The kernel releases all mounts and loop devices however the processes end, even by SIGKILL:
//
//   - The mounts exist only in the private namespace that Isolate enters.
//   - A loop device detaches itself when its file system is unmounted.
//   - The disk server is a separate process, and the only holder of the FUSE connection. It exits
//     with its client, which makes all outstanding I/O fail.
//   - The server has a mount namespace of its own, without the disks. Otherwise its exit could
//     unmount them, and wait forever for I/O that only it can serve.
package realdisk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// diskSize is the capacity of a disk. Its image occupies only what was written.
const diskSize = 8 << 30

type fileSystem struct {
	pack         string // the Debian package with its mkfs
	mkfsOptions  []string
	mountOptions string
	timedOptions []string // replace mkfsOptions in a benchmark
}

var fileSystems = map[string]fileSystem{
	"ext4": {"e2fsprogs", []string{"-q", "-b", "4096", "-m", "0", "-N", "131072", "-J", "size=8", "-E", "lazy_itable_init=0"}, "errors=remount-ro",
		[]string{"-q", "-b", "4096", "-i", "262144", "-J", "size=128", "-E", "lazy_itable_init=0,lazy_journal_init=0"}},
	"xfs": {"xfsprogs", []string{"-q", "-s", "size=4096"}, "", []string{"-q", "-s", "size=4096"}},
}

// Check returns an error that says what this machine lacks for disks with the named file system.
func Check(name string) error {
	system, known := fileSystems[name]
	switch {
	case !known:
		return fmt.Errorf("there is no file system %q: ext4, xfs", name)
	case runtime.GOOS != "linux" || os.Geteuid() != 0:
		return fmt.Errorf("real disks need root on Linux 5.8 or later, FUSE, loop devices and mkfs.%s (package %s), because they mount images: "+
			`run the command with sudo env "PATH=$PATH:/usr/sbin"`, name, system.pack)
	}
	for _, need := range []struct{ device, module string }{{"/dev/fuse", "fuse"}, {"/dev/loop-control", "loop"}} {
		if _, err := os.Stat(need.device); err != nil {
			return fmt.Errorf("%w: run modprobe %s, or make the container privileged", err, need.module)
		}
	}
	if _, err := exec.LookPath("mkfs." + name); err != nil {
		return fmt.Errorf("%w: install %s", err, system.pack)
	}
	return nil
}

// Need skips a test that this machine cannot run, or fails it if CI=true.
func Need(t testing.TB, name string) {
	t.Helper()
	switch err := Check(name); {
	case testing.Short():
		t.Skip("needs real disks: skipped with -short")
	case err != nil && os.Getenv("CI") == "true":
		t.Fatal(err)
	case err != nil:
		t.Skip(err)
	}
}

// Set is a group of mounted disks and their server. Its methods and those of its disks may be called
// concurrently.
type Set struct {
	Disks []*Disk

	fileSystem string
	timing     *disktime.Device // nil for disks without delays
	benchmark  bool             // see StartForBenchmark
	drives     string           // mount point of the FUSE file system

	mu        sync.Mutex // held throughout each operation, so that nothing is mounted after Close
	server    *exec.Cmd
	requests  io.WriteCloser
	responses *json.Decoder
}

// Start creates dir, and in it n images and their mount points, numbered from 1. The process must
// have called Isolate, and may have only one Set at a time.
func Start(dir, fileSystem string, n int) (*Set, error) {
	return start(dir, &Set{fileSystem: fileSystem}, n)
}

func start(dir string, s *Set, n int) (*Set, error) {
	if !isolated() {
		return nil, errors.New("real disks need a private mount namespace: call Isolate first")
	}
	s.drives = filepath.Join(dir, "drives")
	for _, name := range []string{dir, s.drives} {
		if err := os.Mkdir(name, 0o700); err != nil { // a new directory holds nobody else's files
			return nil, err
		}
	}
	var images []string
	for i := range n {
		d := &Disk{Dir: filepath.Join(dir, strconv.Itoa(i+1)), set: s, index: i}
		image := d.Dir + ".img"
		if err := errors.Join(os.Mkdir(d.Dir, 0o700), s.format(image)); err != nil {
			return nil, err
		}
		s.Disks, images = append(s.Disks, d), append(images, image)
	}
	if err := s.startServer(images); err != nil {
		return nil, fmt.Errorf("cannot start the disk server: %w", err)
	}
	for _, d := range s.Disks {
		_, err := d.call(request{Op: opSetTiming, Timing: s.timing, InMemory: s.benchmark})
		if err == nil {
			err = d.mount()
		}
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

func (s *Set) format(image string) error {
	size, options := int64(diskSize), fileSystems[s.fileSystem].mkfsOptions
	if s.benchmark {
		size, options = timedDiskSize, fileSystems[s.fileSystem].timedOptions
	}
	f, err := os.OpenFile(image, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(size), f.Close()); err != nil {
		return err
	}
	mkfs := exec.Command("mkfs."+s.fileSystem, slices.Concat(options, []string{image})...)
	if out, err := mkfs.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", mkfs, err, out)
	}
	return nil
}

// startServer must run before any disk is mounted, because the server's namespace copies all mounts.
func (s *Set) startServer(images []string) (err error) {
	connection, err := mountFUSE(s.drives)
	if err != nil {
		return err
	}
	defer func() {
		if connection.Close(); err != nil {
			err = errors.Join(err, detach(s.drives))
		}
	}()
	s.server = &exec.Cmd{Path: "/proc/self/exe", Args: append([]string{serverName}, images...), Stderr: os.Stderr,
		ExtraFiles: []*os.File{connection}, SysProcAttr: serverAttributes()}
	if s.requests, err = s.server.StdinPipe(); err != nil {
		return err
	}
	responses, err := s.server.StdoutPipe()
	if err != nil {
		return err
	}
	s.responses = json.NewDecoder(responses)
	return s.server.Start()
}

// Close unmounts the disks and stops the server. The images remain.
func (s *Set) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.Disks {
		if d.mounted {
			err, d.mounted = errors.Join(err, detach(d.Dir)), false
		}
	}
	return errors.Join(err, detach(s.drives), s.requests.Close(), s.server.Wait())
}
