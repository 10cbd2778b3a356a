package partition

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// A kill, power loss or full disk interrupts the shutdown of brokers with enough logs for a file
// system sync. All acknowledged records survive.
func TestFaultsDuringShutdown(t *testing.T) {
	runSeeded(t, 10, testFaultsDuringShutdown)
}

func testFaultsDuringShutdown(t *testing.T, rng *rand.Rand) {
	const partitions = replica.VolumeSyncThreshold + 3
	c := newCluster(t, 3, shortTimeouts)
	replicas := make([][]int32, partitions)
	for p := range replicas {
		replicas[p] = []int32{1, 2, 3}
	}
	c.createTopic("t", 1, replicas...)
	var acked [partitions]map[id.Offset]string
	for p := range acked {
		acked[p] = map[id.Offset]string{}
	}
	for round := range 4 {
		for i := range rng.IntN(60) {
			p, value := rng.Int32N(partitions), fmt.Sprint("v", round, ".", i)
			acked[p][mustProduce(t, c.leader("t", p), "t", p, value)] = value
		}
		if rng.IntN(2) == 0 {
			time.Sleep(2 * time.Second)
		}
		for _, b := range c.brokers {
			b.keepsISR = true
			var mu sync.Mutex
			var left *vfs.Mem
			steps, how := rng.IntN(1000), rng.IntN(4)
			crash := vfs.Crash{Keep: 1}
			if how == 1 {
				crash = vfs.Crash{Keep: rng.Float64(), Torn: true}
			}
			fault := func(op vfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				steps--
				switch {
				case how <= 1 && steps == 0:
					left = b.disk.CrashClone(rng, crash)
				case how == 2 && steps < 0 && (op.Kind == vfs.OpWriteAt || op.Kind == vfs.OpCreate) && op.Name != filepath.Join("raft", logdir.EndsFile):
					return unix.ENOSPC
				}
				return nil
			}
			b.up.Store(false)
			b.fault.Store(&fault)
			b.end()
			b.fault.Store(nil)
			if left != nil {
				b.disk = left
			}
		}
		for _, i := range rng.Perm(3) {
			c.brokers[id.BrokerID(i+1)].start()
		}
		for p := range int32(partitions) {
			got, err := c.leader("t", p).read("t", p, 0)
			must(t, err)
			for at, value := range acked[p] {
				if got[at] != value {
					t.Errorf("round %d: offset %d of partition %d was acknowledged with %q and holds %q", round, at, p, value, got[at])
				}
			}
		}
	}
}

// A clean shutdown makes unsynced records durable, and Synced reports whether it succeeded.
func TestShutdownSyncsUnsyncedAcks(t *testing.T) {
	for name, c := range map[string]struct {
		fails vfs.OpKind
		want  bool
	}{"in order": {fails: -1, want: true}, "a sync fails": {fails: vfs.OpSync}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := shortTimeouts
				cfg.UnsyncedAcks = true
				cluster := newCluster(t, 1, cfg)
				cluster.createTopic("t", 1, []int32{1})
				b := cluster.leader("t", 0)
				for i := range 20 {
					mustProduce(t, b, "t", 0, fmt.Sprint("v", i))
				}
				b.keepsISR = true
				b.up.Store(false)
				fault := func(op vfs.Op) error {
					if op.Kind == c.fails {
						return unix.EIO
					}
					return nil
				}
				b.fault.Store(&fault)
				b.end()
				b.fault.Store(nil)
				if got := b.m.Synced(); got != c.want {
					t.Fatalf("the stop synced all: %t, want %t", got, c.want)
				}
				if !c.want {
					return
				}
				b.disk = b.disk.CrashClone(rand.New(rand.NewPCG(1, 2)), vfs.Crash{})
				b.start()
				if got, err := cluster.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 20 {
					t.Errorf("%d of 20 records are left: %v", len(got), err)
				}
			})
		})
	}
}
