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

// Boot is the time since the machine's start, with the time in which it slept.
func Boot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(bootClock, &ts); err != nil {
		panic("the clock that counts since the machine's start: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Lock takes an advisory lock on an open file, which ends with the process or when the file is closed. Without wait it returns ErrLocked
// when another process has it.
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

// DiskUsage tells how large the file system is that holds a name, and how many bytes of it this process may still use; -1 if it does not say.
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

// MountPoint is the directory at which the file system is mounted that holds a name, or would hold it.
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

// Owner is the id of the user to whom a file belongs; -1 if it is not known.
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

// WriteNow writes what a socket takes without waiting.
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

// OwnGroup keeps a Ctrl-C in the terminal from a child.
func OwnGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func ignoringEINTR(fn func() error) error {
	for {
		if err := fn(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// Columns is how wide a terminal is; 0 if the file is none.
func Columns(f *os.File) int {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}
