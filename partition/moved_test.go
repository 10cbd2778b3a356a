package partition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// journaledBroker returns a single broker whose partition t-0 has 20 records, the last 10 only in the
// journal, and the partition's log directory.
func journaledBroker(t *testing.T) (*broker, string) {
	c := newCluster(t, 1, Config{Dirs: threeDirs})
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	for i := range 20 {
		must(t, b.produce("t", 0, -1, time.Minute, batchOf(t, fmt.Sprint(i))).Err)
		time.Sleep(time.Second)
		if i == 9 {
			time.Sleep(2 * time.Minute)
		}
	}
	return b, b.dirOf("t", 0)
}

func (b *broker) awaitRecords(n int) {
	b.c.t.Helper()
	eventually(b.c.t, fmt.Sprint(n, " records"), func() bool { got, err := b.read("t", 0, 0); return err == nil && len(got) == n })
}

func TestJournaledRecordsFollowAMovedPartition(t *testing.T) {
	for _, startedWithout := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, dir := journaledBroker(t)
			b.crash(rand.New(rand.NewPCG(1, 1)), 0)
			must(t, b.disk.Rename(dir+"/t-0", "away"))
			if startedWithout {
				b.start()
				time.Sleep(time.Minute)
				b.stop()
			}
			must(t, errors.Join(vfs.RemoveAll(b.disk, dir+"/t-0"), b.disk.Rename("away", "c/data/t-0")))
			b.start()
			b.awaitRecords(20)
		})
	}
}

// The new mount has only what was durable, and the broker's descriptors still refer to the old one.
func TestRemountedDirectoryIsReplayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dir := journaledBroker(t)
		durable := b.disk.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{})
		for _, sub := range []string{".", "t-0"} {
			names, err := durable.ReadDir(filepath.Join(dir, sub))
			must(t, errors.Join(err, vfs.EnsureDir(b.disk, filepath.Join("new", sub))))
			for _, name := range names {
				if name != "t-0" {
					data, err := vfs.ReadFile(durable, filepath.Join(dir, sub, name))
					must(t, errors.Join(err, vfs.WriteFileAtomic(b.disk, filepath.Join("new", sub, name), data)))
				}
			}
		}
		must(t, errors.Join(b.disk.Rename(dir, "old"), b.disk.Rename("new", dir), b.disk.SyncDir(filepath.Dir(dir))))
		time.Sleep(time.Minute)
		b.awaitRecords(20)
		must(t, b.produce("t", 0, -1, time.Minute, batchOf(t, "after")).Err)
		b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		b.start()
		b.awaitRecords(21)
	})
}
