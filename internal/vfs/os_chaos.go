//go:build chaos

package vfs

import (
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/faultinject"
)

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
		case op.Kind == OpWriteAt && faultinject.Now().At(op.Name).Disk == "broken":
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
	return WithFaults(held, func(op Op) error { return Inject(op, held, faultinject.Now) })
}
