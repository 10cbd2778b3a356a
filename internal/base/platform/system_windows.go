package platform

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// Brokers says whether brokers run on this system.
const Brokers = false

// Boot returns the time since boot, including suspend.
func Boot() time.Duration { return windows.DurationSinceBoot() }

func datasync(fd uintptr) error { return windows.FlushFileBuffers(windows.Handle(fd)) }

func allocate(uintptr, int64) error { return nil } // Truncate allocates the space

// Lock locks an open file until it is closed. Without wait it returns ErrLocked when another
// process has it.
func Lock(f *os.File, wait bool) error {
	how := uint32(windows.LOCKFILE_EXCLUSIVE_LOCK)
	if !wait {
		how |= windows.LOCKFILE_FAIL_IMMEDIATELY
	}
	err := windows.LockFileEx(windows.Handle(f.Fd()), how, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

// DiskUsage returns the total and available bytes of the volume that holds name, or -1 if unknown.
func DiskUsage(name string) (total, usable int64) {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return -1, -1
	}
	var mine, all uint64
	if err := windows.GetDiskFreeSpaceEx(path, &mine, &all, nil); err != nil {
		return -1, -1
	}
	return int64(all), int64(mine)
}

// MountPoint is the volume that holds a name.
func MountPoint(name string) string { return filepath.VolumeName(name) }

// Owner returns -1 (unknown) on Windows.
func Owner(string) int { return -1 }

// OpenFiles returns 0 (no known limit on open files) on Windows.
func OpenFiles() int { return 0 }

// HasPeer reports whether a TCP socket is connected.
func HasPeer(fd uintptr) bool {
	_, err := windows.Getpeername(windows.Handle(fd))
	return err == nil
}

// WriteNow writes nothing on Windows, as if the socket's buffer were full.
func WriteNow(uintptr, []byte) (n int, err error) { return 0, nil }

// OwnGroup starts the child in its own process group, so that Ctrl-C does not reach it.
func OwnGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// EndWithThread does nothing on Windows, where a child survives if this process is killed.
func EndWithThread(*exec.Cmd, syscall.Signal) {}

// Columns returns the terminal's width, or 0 if f is not a terminal.
func Columns(f *os.File) int {
	var info windows.ConsoleScreenBufferInfo
	if err := windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info); err != nil {
		return 0
	}
	return int(info.Window.Right-info.Window.Left) + 1
}

// OffHeap returns ordinary memory on Windows.
func OffHeap(size int) (memory []byte, release func()) { return make([]byte, size), func() {} }
