// Package platform wraps the system calls that differ between operating systems. Brokers run on
// Linux and macOS, and the client subcommands also on Windows.
package platform

import (
	"errors"
	"io/fs"
	"os"
)

// ErrLocked means that a file lock is already held.
var ErrLocked = errors.New("locked by another holder")

// Allocate extends a file to size, preallocating its blocks if the file system supports that.
func Allocate(f *os.File, size int64) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var allocErr error
	if err = conn.Control(func(fd uintptr) { allocErr = allocate(fd, size) }); err == nil {
		err = allocErr
	}
	if err != nil {
		return &fs.PathError{Op: "allocate", Path: f.Name(), Err: err}
	}
	return f.Truncate(size)
}

// Datasync makes a file's content and size durable, flushing the device's cache too.
func Datasync(f *os.File) error { return syncWith(f, datasync) }

// syncWith calls sync with the descriptor of f.
func syncWith(f *os.File, sync func(fd uintptr) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var syncErr error
	if err = conn.Control(func(fd uintptr) { syncErr = sync(fd) }); err == nil {
		err = syncErr
	}
	if err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

// Fallback is an optional system call that this process cannot use.
type Fallback struct {
	Call        string
	Consequence string
	Err         error
}
