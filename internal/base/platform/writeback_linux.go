package platform

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// WriteBack writes the dirty pages in a range of a file and waits for them, which shortens the next
// sync. That sync does not report an error again. It does nothing where a sandbox lacks the system call.
func WriteBack(f *os.File, at, bytes int64) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var writeErr error
	err = conn.Control(func(fd uintptr) {
		writeErr = ignoringEINTR(func() error { return unix.SyncFileRange(int(fd), at, bytes, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) })
	})
	unavailable := errors.Is(writeErr, errors.ErrUnsupported) || errors.Is(writeErr, unix.EPERM) || errors.Is(writeErr, unix.EINVAL)
	if writeErr != nil && !unavailable {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: writeErr}
	}
	return err
}
