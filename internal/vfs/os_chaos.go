//go:build chaos

package vfs

import (
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/faultinject"
)

// slowSync is how long a sync of a slow disk takes.
const slowSync = 300 * time.Millisecond

// longestSync is the maximum random delay added to a sync. Without it, a kill on a fast disk would
// rarely hit a torn file.
const longestSync = 10 * time.Millisecond

// held is process-wide, so that all components see each other's buffered writes.
var held = WithHeldWrites(below(), rand.New(rand.NewPCG(rand.Uint64(), 0)))

// below returns the layer that survives a kill. With disk=broken it rejects buffered writes too.
func below() FS {
	var disk FS = osFS{}
	if faultinject.File != "" {
		disk = WithNameJournal(faultinject.File + JournalSuffix)
	}
	return WithFaults(disk, func(op Op) error {
		switch {
		case op.Kind == OpWriteAt && faultinject.Now().Disk == "broken":
			return syscall.EIO
		case op.Kind == OpSync:
			time.Sleep(rand.N(longestSync))
		}
		return nil
	})
}

// withInjectedFaults returns a file system that injects the faults of package faultinject, and may
// lose unsynced data when the process is killed.
func withInjectedFaults(FS) FS {
	return WithFaults(held, func(op Op) error {
		writes := op.Kind == OpCreate || op.Kind == OpWriteAt || op.Kind == OpTruncate || op.Kind == OpMkdirAll
		syncs := op.Kind == OpSync || op.Kind == OpSyncDir
		for hangs(op.Kind == OpReadAt, writes, syncs) {
			time.Sleep(50 * time.Millisecond)
		}
		if syncs {
			time.Sleep(faultinject.Now().Sync)
		}
		switch disk := faultinject.Now().Disk; {
		case disk == "full" && writes && needsSpace(op):
			return syscall.ENOSPC
		case disk == "broken" && (writes || syncs || op.Kind == OpRename):
			return syscall.EIO
		case disk == "slow" && op.Kind == OpSync:
			time.Sleep(slowSync)
		}
		return nil
	})
}

// hangs reports whether the current fault blocks such an operation.
func hangs(reads, writes, syncs bool) bool {
	disk := faultinject.Now().Disk
	return disk == "hung" || disk == "hung-reads" && reads || disk == "hung-writes" && writes || disk == "hung-syncs" && syncs
}

// needsSpace reports whether op needs free space. A full ext4 or XFS still allows overwrites and
// shrinking.
func needsSpace(op Op) bool {
	info, err := held.Stat(op.Name)
	return err != nil || op.Off+int64(op.Len) > info.Size
}
