package partition

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// Startup reads no log that is unchanged since the last clean shutdown, even after a later kill.
func TestStartReadsNoUnchangedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 5
		c := newCluster(t, 1, shortTimeouts)
		b := c.brokers[1]
		c.createTopic("t", 1, []int32{1}, []int32{1}, []int32{1}, []int32{1}, []int32{1})
		for p := range int32(partitions) {
			mustProduce(t, c.leader("t", p), "t", p, "first")
		}
		b.stop()
		for round, changed := range []int32{-1, 3, 3} { // log 3 is written to in the second run, and then killed
			var mu sync.Mutex
			ops := map[string]int{}
			count := func(op vfs.Op) error {
				mu.Lock()
				defer mu.Unlock()
				if op.Kind != vfs.OpStat {
					ops[filepath.Base(filepath.Dir(op.Name))]++
				}
				return nil
			}
			b.fault.Store(&count)
			b.start()
			<-b.m.Ready()
			b.fault.Store(nil)
			for p := range int32(partitions) {
				mu.Lock()
				n := ops[fmt.Sprint("t-", p)]
				mu.Unlock()
				if (n > 0) != (round == 2 && p == changed) {
					t.Errorf("round %d: %d operations with the files of log %d", round, n, p)
				}
				want := 1
				if round == 2 && p == changed {
					want = 2
				}
				if got, err := c.leader("t", p).read("t", p, 0); err != nil || len(got) != want {
					t.Errorf("round %d: log %d holds %v, %v", round, p, got, err)
				}
			}
			if round == 0 {
				b.stop()
				continue
			}
			if round == 1 {
				mustProduce(t, c.leader("t", changed), "t", changed, "second")
			}
			b.crash(rand.New(rand.NewPCG(1, 1)), 1)
		}
	})
}

// The limit on small segments applies to replicas, also after a restart.
func TestTopicsHaveFewSmallSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := shortTimeouts
		cfg.SegmentBytes = 14
		c := newCluster(t, 1, cfg)
		b := c.brokers[1]
		c.createTopic("t", 1, []int32{1})
		for _, own := range []int{3, 5} {
			c.leader("t", 0)
			b.m.small.Own, b.m.small.All = own, 0
			for range 10 {
				mustProduce(t, b, "t", 0, "x")
			}
			if got, err := b.m.replicas.All()[0].Status().Log.Segments(); err != nil || len(got) != own+1 {
				t.Errorf("%d segments, want %d: %v", len(got), own+1, err)
			}
			b.stop()
			b.start()
		}
	})
}

// Config.OpenFiles holds during log creation, writes, reads and restarts.
func TestOpenFilesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, most = 100, 8
		cfg := shortTimeouts
		cfg.OpenFiles = most
		c := newCluster(t, 1, cfg)
		b := c.brokers[1]
		var open, highest atomic.Int64
		count := func(op vfs.Op) error {
			switch op.Kind {
			case vfs.OpOpen, vfs.OpOpenRW:
				if _, err := b.disk.Stat(op.Name); err != nil {
					return nil // the open will fail
				}
				fallthrough
			case vfs.OpCreate:
				for n := open.Add(1); ; {
					if old := highest.Load(); n <= old || highest.CompareAndSwap(old, n) {
						break
					}
				}
			case vfs.OpClose:
				open.Add(-1)
			}
			return nil
		}
		b.fault.Store(&count)
		c.createTopic("t", 1, slices.Repeat([][]int32{{1}}, partitions)...)
		for p := range int32(partitions) {
			mustProduce(t, c.leader("t", p), "t", p, "first")
		}
		b.stop()
		b.start()
		for p := range int32(partitions) {
			mustProduce(t, c.leader("t", p), "t", p, "second")
			if got, err := b.read("t", p, 0); err != nil || len(got) != 2 {
				t.Fatalf("log %d holds %v, %v", p, got, err)
			}
		}
		if n := highest.Load(); n < 1 || n > most {
			t.Errorf("%d files were open at once, at most %d may be", n, most)
		}
	})
}
