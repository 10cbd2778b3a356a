//go:build linux || darwin

package platform

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// InodeOf returns the inode attributes of a FileInfo, which must come from package os.
func InodeOf(info fs.FileInfo) Inode {
	s := info.Sys().(*syscall.Stat_t)
	return Inode{UID: int(s.Uid), GID: int(s.Gid), Device: uint64(s.Dev), Number: s.Ino, Links: int(s.Nlink), Allocated: s.Blocks * 512}
}

// FreeInodes returns how many more files fit on the file system of path, or -1 if it has no known limit.
func FreeInodes(path string) int64 {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil || s.Files == 0 {
		return -1
	}
	return int64(min(s.Ffree, math.MaxInt64))
}

// LockRecord takes the POSIX lock that Java's FileChannel.tryLock takes, or returns ErrLocked.
// Closing any of this process's descriptors of the file releases it.
func LockRecord(f *os.File) error {
	err := ignoringEINTR(func() error { return unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}) })
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return ErrLocked
	}
	return err
}

// SwitchUser permanently gives up root's privileges in all threads.
func SwitchUser(uid, gid int) error {
	groups := []int{gid}
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		ids, _ := u.GroupIds() // gid suffices if they are unknown
		for _, text := range ids {
			if n, err := strconv.Atoi(text); err == nil {
				groups = append(groups, n)
			}
		}
	}
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(gid), syscall.Setuid(uid)); err != nil {
		return fmt.Errorf("switch to user %d: %w", uid, err)
	}
	return nil
}
