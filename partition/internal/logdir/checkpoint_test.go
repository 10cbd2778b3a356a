package logdir

import (
	"maps"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// After a failed sync, a retry or a restart leaves memory, page cache and disk in agreement.
func TestCheckpointAfterFailedSync(t *testing.T) {
	key := state.TopicIDPartition{Topic: id.TopicID{1}}
	open := func(fsys vfs.FS) *EndCheckpoint {
		c, err := openEndCheckpoint(fsys, "data")
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for _, restart := range []bool{false, true} {
		mem, faults := vfs.NewMem(nil), map[vfs.OpKind]error{}
		c := open(vfs.WithFaults(mem, func(op vfs.Op) error { return faults[op.Kind] }))
		put := func(end id.Offset, fault error) {
			faults[vfs.OpSync] = fault
			if err := c.Put(maps.All(map[state.TopicIDPartition]Span{key: {End: end}})); (err == nil) != (fault == nil) {
				t.Fatalf("Put returned %v, want %v", err, fault)
			}
		}
		put(100, nil)
		put(50, syscall.EIO)
		if restart {
			c = open(mem)
		} else {
			put(100, nil)
		}
		durable := open(mem.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{})).Get(key)
		if cached := open(mem).Get(key); cached != c.Get(key) || durable != cached {
			t.Errorf("restart %t: %v in memory, %v cached, %v on disk", restart, c.Get(key), cached, durable)
		}
	}
}
