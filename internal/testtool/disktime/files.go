package disktime

import (
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// Files charges the syncs of an in-memory file system to a device. Writes and reads use the page
// cache, and are free. It is safe for concurrent use.
type Files struct {
	root  string
	queue Queue

	mu    sync.Mutex
	dirty map[string]int64 // the bytes written to each file since its last sync
}

// NewFiles models the file system that is mounted at root.
func NewFiles(root string, d Device) *Files {
	return &Files{root: root, queue: Queue{Device: d}, dirty: map[string]int64{}}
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
	case op.Kind == vfs.OpSync && op.Name == f.root: // syncfs
		for _, bytes := range f.dirty {
			written = f.queue.Transfer(Elsewhere, bytes, true)
		}
		clear(f.dirty)
	case op.Kind == vfs.OpSync && f.dirty[op.Name] > 0:
		written = f.queue.Transfer(Elsewhere, f.dirty[op.Name], true)
		delete(f.dirty, op.Name)
	}
	return written
}
