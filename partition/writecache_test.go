package partition

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// writeCachedRecords brings the segment files of a running broker up to date, for a test that reads or changes them.
func (b *broker) writeCachedRecords() {
	if !b.up.Load() {
		return
	}
	for _, d := range b.m.dirs.All {
		names, _ := b.disk.ReadDir(d.Path) // a missing directory has none
		for _, name := range names {
			must(b.c.t, d.WriteThrough(filepath.Join(d.Path, name)))
		}
	}
}

// stopCaching empties the write cache and keeps it unused until the disk's free space is set again, for a test in which
// each append must reach its file. A disk passes through this state on its way to being full.
func (b *broker) stopCaching() {
	const tooLittleForTheCache = 520 << 20
	usable := b.usable.Load()
	if usable == tooLittleForTheCache {
		return // the cache is unused already, so the journal may stay
	}
	if usable == 0 || usable > tooLittleForTheCache {
		b.usable.Store(tooLittleForTheCache)
	}
	if !b.up.Load() {
		return
	}
	b.m.dirs.StopJournals() // the next append starts one that knows the free space
}

// cachesRecords writes with acks=all until t-0's file lacks a record, and returns a function for the size of that file.
func cachesRecords(t *testing.T, b *broker) (fileSize func() int64) {
	fileSize = func() int64 {
		info, err := b.disk.Stat("data/t-0/00000000000000000000.log")
		must(t, err)
		return info.Size
	}
	eventually(t, "a cached record", func() bool {
		mustProduce(t, b, "t", 0, "a")
		return fileSize() < b.m.DescribeLogs()[0].Size
	})
	return fileSize
}

func TestWriteWithoutASyncSurvivesAKillOfAllReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{MinISR: 2})
		c.createTopic("t", 1, []int32{1, 2})
		b := c.leader("t", 0)
		fileSize := cachesRecords(t, b)
		must(t, b.produce("t", 0, 1, time.Second, batchOf(t, "b")).Err)
		if size := b.m.DescribeLogs()[0].Size; fileSize() != size {
			t.Errorf("the leader's file has %d of %d acknowledged bytes", fileSize(), size)
		}
	})
}

func TestCacheIsWrittenSoonAfterFreeSpaceFalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		fileSize := cachesRecords(t, b)
		for _, usable := range []int64{5 << 30, 600 << 20} {
			b.usable.Store(usable)
			time.Sleep(2 * time.Second)
			mustProduce(t, b, "t", 0, "b")
			isAmple := usable > 1<<30
			if size := b.m.DescribeLogs()[0].Size; (fileSize() < size) != isAmple {
				t.Errorf("with %d MiB free, the file has %d of %d bytes", usable>>20, fileSize(), size)
			}
		}
	})
}
