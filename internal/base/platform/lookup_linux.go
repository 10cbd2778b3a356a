package platform

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Lookup returns the identity and size of a file without reading its times. Its error is errors.ErrUnsupported if
// only a stat can tell: before Linux 4.11, behind a seccomp filter, or on a file system that omits a field.
func Lookup(path string) (device, inode uint64, size int64, err error) {
	const wanted = unix.STATX_INO | unix.STATX_SIZE
	var s unix.Statx_t
	err = ignoringEINTR(func() error { return unix.Statx(unix.AT_FDCWD, path, 0, wanted, &s) })
	switch {
	case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EPERM):
		return 0, 0, 0, errors.ErrUnsupported
	case err != nil:
		return 0, 0, 0, &fs.PathError{Op: "stat", Path: path, Err: err}
	case s.Mask&wanted != wanted:
		return 0, 0, 0, errors.ErrUnsupported
	}
	return unix.Mkdev(s.Dev_major, s.Dev_minor), s.Ino, int64(s.Size), nil
}
