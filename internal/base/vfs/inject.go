package vfs

import (
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
)

// slowSync is how long a sync of a slow disk takes.
const slowSync = 300 * time.Millisecond

// Inject delays or fails an operation on fsys as the current faults demand. It is meant for the
// function that WithFaults calls.
func Inject(op Op, fsys FS, current func() faultinject.Faults) error {
	now := func() faultinject.Faults { return current().At(op.Name) }
	writes := op.Kind == OpCreate || op.Kind == OpWriteAt || op.Kind == OpTruncate || op.Kind == OpMkdirAll
	syncs := op.Kind == OpSync || op.Kind == OpSyncDir
	hangs := func(disk string) bool {
		return disk == "hung" || disk == "hung-reads" && op.Kind == OpReadAt || disk == "hung-writes" && writes || disk == "hung-syncs" && syncs
	}
	for hangs(now().Disk) {
		time.Sleep(50 * time.Millisecond)
	}
	if syncs {
		time.Sleep(now().Sync)
	}
	switch disk := now().Disk; {
	case disk == "full" && writes && needsSpace(op, fsys):
		return syscall.ENOSPC
	case disk == "broken" && (writes || syncs || op.Kind == OpRename):
		return syscall.EIO
	case disk == "slow" && op.Kind == OpSync:
		time.Sleep(slowSync)
	}
	return nil
}

// needsSpace reports whether op needs free space. A full ext4 or XFS still allows overwrites and
// shrinking.
func needsSpace(op Op, fsys FS) bool {
	info, err := fsys.Stat(op.Name)
	return err != nil || op.Off+int64(op.Len) > info.Size
}
