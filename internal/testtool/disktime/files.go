package disktime

import (
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Files charges the syncs of an in-memory file system to a device. Writes and reads use the page
// cache, and are free. It is safe for concurrent use.
type Files struct {
	queue Queue

	mu    sync.Mutex
	dirty map[string]int64 // the bytes written to each file since its last sync
}

// NewFiles models one file system.
func NewFiles(d Device) *Files {
	return &Files{queue: Queue{Device: d}, dirty: map[string]int64{}}
}

// Await sleeps for as long as an operation takes. It is meant for the function that vfs.WithFaults calls.
func (f *Files) Await(op vfs.Op) {
	if written := f.submit(op); !written.IsZero() {
		time.Sleep(time.Until(written))
		time.Sleep(time.Until(f.queue.Flush()))
	}
}

// submit returns when the writes of a sync end, or the zero time if op causes none.
func (f *Files) submit(op vfs.Op) (written time.Time) {
	const directoryBlock = 4096
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case op.Kind == vfs.OpWriteAt:
		f.dirty[op.Name] += int64(op.Len)
	case op.Kind == vfs.OpRemove:
		delete(f.dirty, op.Name)
	case op.Kind == vfs.OpSyncDir:
		written = f.queue.Transfer(Elsewhere, directoryBlock, true)
	case op.Kind == vfs.OpSync && f.dirty[op.Name] > 0:
		written = f.queue.Transfer(Elsewhere, f.dirty[op.Name], true)
		delete(f.dirty, op.Name)
	case op.Kind == vfs.OpSync: // of a clean file, or of the volume of a directory
		for name, bytes := range f.dirty {
			if strings.HasPrefix(name, op.Name+"/") {
				written = f.queue.Transfer(Elsewhere, bytes, true)
				delete(f.dirty, name)
			}
		}
	}
	return written
}
