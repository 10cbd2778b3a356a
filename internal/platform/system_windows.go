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

// Boot is the time since the machine's start, with the time in which it slept.
func Boot() time.Duration { return windows.DurationSinceBoot() }

func datasync(fd uintptr) error { return windows.FlushFileBuffers(windows.Handle(fd)) }

func allocate(uintptr, int64) error { return nil } // Truncate takes the room

// Lock locks an open file until it is closed. Without wait it returns ErrLocked when another process has it.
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

// DiskUsage tells how large the volume is that holds a name, and how many bytes of it this process may still use; -1 if it does not say.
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

// Owner is the id of the user to whom a file belongs; -1 if it is not known.
func Owner(string) int { return -1 }

// OpenFiles is how many files this process may have open; 0 if it is not known.
func OpenFiles() int { return 0 }

// WriteNow writes what a socket takes without waiting: nothing here.
func WriteNow(uintptr, []byte) (n int, err error) { return 0, nil }

// OwnGroup keeps a Ctrl-C in the terminal from a child.
func OwnGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
}

// EndWithThread is of Linux only: here a child outlives this process when it is killed.
func EndWithThread(*exec.Cmd, syscall.Signal) {}

// Columns is how wide a terminal is; 0 if the file is none.
func Columns(f *os.File) int {
	var info windows.ConsoleScreenBufferInfo
	if err := windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info); err != nil {
		return 0
	}
	return int(info.Window.Right-info.Window.Left) + 1
}
