package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"
)

// lockListReadings is how often a list of locks that may be incomplete must lack a lock for it to count as free.
const lockListReadings = 10

// Locking returns the process that holds a lock on a file.
func Locking(file string) (*Process, error) {
	want, err := os.Stat(file)
	if os.IsNotExist(err) {
		return nil, fmt.Errorf("%w has created %s", ErrNone, file)
	}
	if err != nil {
		return nil, err
	}
	for range lockListReadings {
		locks, complete, err := readLocks()
		if err != nil {
			return nil, err
		}
		holder, found := lockHolder(locks, want)
		if found {
			return describe(holder)
		}
		if complete {
			break
		}
	}
	return nil, fmt.Errorf("%w that this user can see has locked %s", ErrNone, file)
}

// readLocks returns /proc/locks. The kernel lists up to a page of locks at once. A further read resumes by
// line number, so it skips a lock if an unrelated one was released meanwhile.
func readLocks() (locks string, complete bool, err error) {
	f, err := os.Open("/proc/locks")
	if err != nil {
		return "", false, err
	}
	defer func() { _ = f.Close() }()
	page := make([]byte, os.Getpagesize())
	n, err := f.Read(page)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", false, err
	}
	// A first read that is far shorter than a page has ended with the list, and so is consistent.
	hadRoomForMore := n < len(page)/2
	if hadRoomForMore {
		return string(page[:n]), true, nil
	}
	rest, err := io.ReadAll(f)
	return string(page[:n]) + string(rest), false, err
}

// lockHolder finds the process that has a file open and locked.
func lockHolder(locks string, want os.FileInfo) (holder procfs.Proc, found bool) {
	for line := range strings.Lines(locks) {
		// Such as "1: POSIX ADVISORY WRITE 407 fe:00:52311 0 EOF". Its device may differ from the one that stat reports.
		fields := strings.Fields(line)
		if len(fields) < 6 || !strings.HasSuffix(fields[5], fmt.Sprint(":", want.Sys().(*syscall.Stat_t).Ino)) {
			continue
		}
		pid, _ := strconv.Atoi(fields[4]) // 0 names no process
		proc, err := procfs.NewProc(pid)
		if err != nil {
			continue
		}
		fds, _ := proc.FileDescriptors() // it has ended, or belongs to another user
		for _, fd := range fds {
			open, err := os.Stat(fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
			if err == nil && os.SameFile(open, want) {
				return proc, true
			}
		}
	}
	return procfs.Proc{}, false
}
