//go:build linux || darwin

package platform

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Brokers says whether brokers run on this system.
const Brokers = true

// Boot returns the time since boot, including suspend.
func Boot() time.Duration {
	var ts unix.Timespec
	if err := readBootClock(&ts); err != nil {
		panic("read the boot clock: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Lock takes an advisory lock on an open file, which ends with the process or when the file is
// closed. Without wait it returns ErrLocked when another process has it.
func Lock(f *os.File, wait bool) error {
	how := unix.LOCK_EX
	if !wait {
		how |= unix.LOCK_NB
	}
	err := ignoringEINTR(func() error { return unix.Flock(int(f.Fd()), how) })
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// DiskUsage returns the total and available bytes of the file system that holds name, or -1 if
// unknown.
func DiskUsage(name string) (total, usable int64) {
	var s unix.Statfs_t
	if err := unix.Statfs(name, &s); err != nil {
		return -1, -1
	}
	return usage(&s)
}

func usage(s *unix.Statfs_t) (total, usable int64) {
	return int64(s.Blocks) * blockSize(s), int64(s.Bavail) * blockSize(s)
}

// MountPoint returns the mount point of the file system for name, which need not exist.
func MountPoint(name string) string {
	name, err := filepath.Abs(name)
	for ; err == nil && name != "/"; name = filepath.Dir(name) {
		var own, parent unix.Stat_t
		if unix.Stat(name, &own) == nil && unix.Stat(filepath.Dir(name), &parent) == nil && own.Dev != parent.Dev {
			break
		}
	}
	return name
}

// Owner returns the UID of a file's owner, or -1 if unknown.
func Owner(name string) int {
	var s unix.Stat_t
	if err := unix.Stat(name, &s); err != nil {
		return -1
	}
	return int(s.Uid)
}

// OpenFiles is how many files this process may have open; 0 if it is not known.
func OpenFiles() int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int(min(limit.Cur, 1<<30))
}

// HasPeer reports whether a TCP socket is still connected. It is after the peer's FIN, but not after a reset.
func HasPeer(fd uintptr) bool {
	_, err := unix.Getpeername(int(fd))
	return err == nil
}

// WriteNow writes as much of b as a non-blocking socket accepts immediately.
func WriteNow(fd uintptr, b []byte) (n int, err error) {
	err = ignoringEINTR(func() error {
		n, err = unix.Write(int(fd), b)
		return err
	})
	if errors.Is(err, unix.EAGAIN) {
		err = nil
	}
	return max(n, 0), err
}

// OwnGroup starts the child in its own process group, so that Ctrl-C does not reach it.
func OwnGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func ignoringEINTR(fn func() error) error {
	for {
		if err := fn(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// Columns returns the terminal's width, or 0 if f is not a terminal.
func Columns(f *os.File) int {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// OffHeap returns memory that the garbage collector does not count, if the system has any. It must
// not be accessed after release.
func OffHeap(size int) (memory []byte, release func()) {
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return make([]byte, size), func() {}
	}
	return memory, func() { _ = unix.Munmap(memory) } // it fails only for an invalid range
}
