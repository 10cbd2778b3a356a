package platform

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// SyncsVolume reports whether SyncVolume can replace a sync of each file in dir.
func SyncsVolume(dir string) bool {
	var name unix.Utsname
	var fs unix.Statfs_t
	return unix.Uname(&name) == nil && unix.Statfs(dir, &fs) == nil && trustsSyncfs(unix.ByteSliceToString(name.Release[:]), uint32(fs.Type))
}

// trustsSyncfs reports whether syncfs(2) both reaches the device and reports failure.
//
// Linux 5.8 began to report failed writeback of data, but a failed journal commit or cache flush
// was discarded until 5.17. On FUSE the call succeeds without reaching the file system. Network and
// stacked file systems depend on a layer that cannot be inspected here.
func trustsSyncfs(kernel string, fsType uint32) bool {
	var major, minor int
	if _, err := fmt.Sscanf(kernel, "%d.%d", &major, &minor); err != nil || major < 5 || major == 5 && minor < 17 {
		return false
	}
	return fsType == unix.EXT4_SUPER_MAGIC || fsType == unix.XFS_SUPER_MAGIC || fsType == unix.BTRFS_SUPER_MAGIC
}

// SyncVolume syncs the whole file system that holds dir. It reports only writeback errors that
// occurred after dir was opened.
func SyncVolume(dir *os.File) error {
	conn, err := dir.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = conn.Control(func(fd uintptr) { failed = syncCall(unix.SYS_SYNCFS, fd) })
	return errors.Join(err, failed)
}

// blockSize is the unit of the block counts. Bsize is only the preferred I/O size, which is 1 MiB
// on virtiofs.
func blockSize(s *unix.Statfs_t) int64 { return int64(s.Frsize) }
