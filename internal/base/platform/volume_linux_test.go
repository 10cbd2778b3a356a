package platform

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSyncfsIsTrustedOnlyWhereItWorks(t *testing.T) {
	for _, c := range []struct {
		kernel string
		fs     uint32
		want   bool
	}{
		{"5.17.0", unix.EXT4_SUPER_MAGIC, true},
		{"6.1.0-28-amd64", unix.XFS_SUPER_MAGIC, true},
		{"6.8.0", unix.BTRFS_SUPER_MAGIC, true},
		{"5.16.20", unix.EXT4_SUPER_MAGIC, false},
		{"5.8.0", unix.XFS_SUPER_MAGIC, false},
		{"4.18.0-553.el8", unix.XFS_SUPER_MAGIC, false},
		{"unknown", unix.EXT4_SUPER_MAGIC, false},
		{"6.8.0", unix.FUSE_SUPER_MAGIC, false},
		{"6.8.0", unix.NFS_SUPER_MAGIC, false},
		{"6.8.0", unix.OVERLAYFS_SUPER_MAGIC, false},
		{"6.8.0", unix.V9FS_MAGIC, false},
	} {
		if got := trustsSyncfs(c.kernel, c.fs); got != c.want {
			t.Errorf("kernel %s, file system %#x: %v, want %v", c.kernel, c.fs, got, c.want)
		}
	}
	if SyncsVolume("/proc") {
		t.Error("the file system type of the directory is not checked")
	}
}

func TestDiskUsageWithVirtiofsBlockSizes(t *testing.T) {
	total, usable := usage(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 10 << 18, Bavail: 1 << 18})
	if total != 10<<30 || usable != 1<<30 {
		t.Errorf("%d of %d bytes, want 1 of 10 GiB", usable, total)
	}
}
