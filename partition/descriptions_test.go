package partition

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// killAndCountReads returns the bytes that a start reads from segments.
func (b *broker) killAndCountReads(t *testing.T) int64 {
	b.crash(rand.New(rand.NewPCG(1, 1)), 1)
	var read atomic.Int64
	b.fault.Store(new(func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && strings.HasSuffix(op.Name, ".log") {
			read.Add(int64(op.Len))
		}
		return nil
	}))
	b.start()
	eventually(t, "a leader", func() bool { _, err := b.m.Marks("t", 0); return err == nil })
	return read.Load()
}

func TestStartAfterACrashSkipsOlderRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{SegmentBytes: 300_000, DeleteDelay: 30 * time.Second})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		write := func(records int) {
			for range records {
				mustProduce(t, c.leader("t", 0), "t", 0, strings.Repeat("v", 4000))
			}
		}
		for _, step := range []struct {
			name string
			run  func()
		}{
			{"appends", func() { write(110) }},
			{"another crash", func() {}},
			{"a clean restart and appends", func() { b.stop(); b.start(); write(15) }},
			{"the deletion of a segment", func() { must(t, c.deleteBelow(80)) }},
			{"a start without descriptions", func() { must(t, b.disk.Remove("data/barnabas.recovery")); b.killAndCountReads(t) }},
			{"the removal of the file in use", func() { must(t, b.disk.Remove("data/barnabas.recovery")); write(15) }},
		} {
			step.run()
			time.Sleep(70 * time.Second) // the journal is empty too
			read := b.killAndCountReads(t)
			if read > 10_000 {
				t.Errorf("after %s, a start read %d bytes", step.name, read)
			}
		}
		records, err := b.read("t", 0, 80)
		if err != nil || len(records) != 60 {
			t.Errorf("%d records, %v; want 60", len(records), err)
		}
	})
}

func TestLateSyncOfAnIdleLogGetsADescription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{UnsyncedAcks: true})
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "flush.ms", "60000")
		b := c.leader("t", 0)
		for range 10 {
			mustProduce(t, b, "t", 0, strings.Repeat("v", 4000))
		}
		for _, want := range []bool{false, true} {
			time.Sleep(45 * time.Second)
			_, err := b.disk.Stat("data/barnabas.recovery")
			if (err == nil) != want {
				t.Fatalf("looking for the descriptions: %v; want them to exist: %t", err, want)
			}
		}
	})
}

func TestLogsThatAreDueTogetherAreDescribedGradually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 40
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, slices.Repeat([][]int32{{1}}, partitions)...)
		for p := range int32(partitions) {
			mustProduce(t, c.leader("t", p), "t", p, strings.Repeat("v", 20_000))
		}
		time.Sleep(5 * time.Second)
		var mu sync.Mutex
		described := map[time.Time]int{}
		c.leader("t", 0).fault.Store(new(func(op vfs.Op) error {
			if op.Kind == vfs.OpStat && strings.HasSuffix(op.Name, ".log") {
				mu.Lock()
				defer mu.Unlock()
				described[time.Now()]++
			}
			return nil
		}))
		time.Sleep(15 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		total := 0
		for _, logs := range described {
			total += logs
			if logs > partitions/4 {
				t.Errorf("%d logs were described without a pause", logs)
			}
		}
		if total != partitions {
			t.Errorf("%d logs were described, want %d", total, partitions)
		}
	})
}
