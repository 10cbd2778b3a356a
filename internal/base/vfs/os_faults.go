package vfs

import (
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
)

// longestSync is the maximum random delay added to a sync. Without it, a kill on a fast disk would
// rarely hit a torn file.
const longestSync = 10 * time.Millisecond

// InjectIntoOS makes OS inject the faults of package faultinject, and lose unsynced data when the
// process is killed. Call it before the first call of OS. controlFile may be empty.
func InjectIntoOS(controlFile string) {
	// The held writes are process-wide, so that all components see each other's.
	held := WithHeldWrites(below(controlFile), rand.New(rand.NewPCG(rand.Uint64(), 0)))
	osDisk = WithFaults(held, func(op Op) error { return Inject(op, held, faultinject.Now) })
}

// below returns the layer that survives a kill. With disk=broken it rejects buffered writes too.
func below(controlFile string) FS {
	var disk FS = osFS{}
	if controlFile != "" {
		disk = WithNameJournal(controlFile + JournalSuffix)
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
