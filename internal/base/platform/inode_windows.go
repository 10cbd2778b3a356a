package platform

import (
	"errors"
	"io/fs"
	"os"
)

// InodeOf knows only the size on Windows.
func InodeOf(info fs.FileInfo) Inode {
	return Inode{UID: -1, GID: -1, Links: 1, Allocated: info.Size()}
}

// FreeInodes returns -1, because Windows has no such limit.
func FreeInodes(string) int64 { return -1 }

// LockRecord takes the lock that Java's FileChannel.tryLock takes, or returns ErrLocked.
func LockRecord(f *os.File) error { return Lock(f, false) }

// SwitchUser is not available on Windows.
func SwitchUser(int, int) error { return errors.ErrUnsupported }
