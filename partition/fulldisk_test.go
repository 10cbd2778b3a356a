package partition

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
)

// setDiskFull sets whether writes fail with ENOSPC.
func (b *broker) setDiskFull(full bool) {
	if full {
		b.stopCaching()
	}
	fault := func(op vfs.Op) error {
		if full && (op.Kind == vfs.OpWriteAt || op.Kind == vfs.OpCreate) {
			return unix.ENOSPC
		}
		return nil
	}
	b.fault.Store(&fault)
}

// produceAnywhere retries a write at the current leader until it is acknowledged, and returns the
// elapsed time.
func (c *cluster) produceAnywhere(topic string, p int32) time.Duration {
	c.t.Helper()
	began := time.Now()
	eventually(c.t, "an ack", func() bool {
		return c.brokers[c.partitionState(topic, p).Leader].produce(topic, p, -1, 30*time.Second, batchOf(c.t, "v")).Err == nil
	})
	return time.Since(began)
}

func (c *cluster) leads(b id.BrokerID, topic string, partitions int32) (n int) {
	for p := range partitions {
		if c.partitionState(topic, p).Leader == b {
			n++
		}
	}
	return n
}

// A broker with a full disk promptly gives up all leaderships and leaves all ISRs. It rejoins only
// after space has been available for a while.
func TestFullDiskGivesLeadershipsAway(t *testing.T) {
	for name, victim := range map[string]func(*broker, bool){
		"writes fail": (*broker).setDiskFull,
		"little is free": func(b *broker, full bool) {
			b.usable.Store(5 << 30)
			if full {
				b.usable.Store(logdir.ReservedBytes - 1)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const partitions = 6
				c := newCluster(t, 3, Config{}) // ReplicaLagMax and RetryFailed 10 s
				c.createTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2}, []int32{1, 3, 2}, []int32{2, 1, 3}, []int32{3, 2, 1})
				for p := range int32(partitions) {
					c.produceAnywhere("t", p)
				}
				b := c.brokers[1]
				victim(b, true)
				for range 5 {
					for p := range int32(partitions) {
						if waited := c.produceAnywhere("t", p); waited > time.Second {
							t.Errorf("a producer of partition %d waited %v", p, waited)
						}
					}
				}
				away := func() bool {
					for p := range int32(partitions) {
						if row := c.partitionState("t", p); row.Leader == 1 || slices.Contains(row.ISR, 1) {
							return false
						}
					}
					return true
				}
				eventually(t, "broker 1 to leave", away)
				if disk := b.m.Disks()[0]; disk.Full == nil || disk.Usable != 0 {
					t.Errorf("%d usable bytes and error %v, want a full disk", disk.Usable, disk.Full)
				}
				c.createTopic("u", 2, []int32{1, 2, 3})
				began := time.Now()
				eventually(t, "another to lead a new topic", func() bool { return c.partitionState("u", 0).Leader != 1 })
				if waited := time.Since(began); waited > 2*time.Second {
					t.Errorf("a new topic was led there for %v", waited)
				}
				time.Sleep(time.Minute + 500*time.Millisecond) // between two disk checks
				victim(b, false)
				time.Sleep(9 * time.Second)
				if !away() {
					t.Error("it came back at once")
				}
				for p := range int32(partitions) {
					c.waitISR("t", p, 3)
				}
				if why := b.m.dirs.All[0].Full(); why != nil {
					t.Errorf("the disk is still reported full: %v", why)
				}
				c.elect("t", 0, 1)
				mustProduce(t, c.leader("t", 0), "t", 0, "back")
				if row := c.partitionState("t", 0); row.Leader != 1 {
					t.Errorf("led by %d", row.Leader)
				}
			})
		})
	}
}

// If all disks are full, leadership is stable and reads work. The first broker to regain space
// takes over all partitions.
func TestFullDisksKeepTheirLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
		for p := range int32(3) {
			c.produceAnywhere("t", p)
		}
		for _, b := range c.brokers {
			b.setDiskFull(true)
		}
		refused := func() {
			for p := range int32(3) {
				b := c.leader("t", p)
				if res := b.produce("t", p, 1, time.Second, batchOf(t, "no")); !errors.Is(res.Err, ErrStorage) && !errors.Is(res.Err, ErrNotLeader) {
					t.Errorf("produce to a full disk: %v", res.Err)
				}
			}
		}
		refused()
		time.Sleep(5 * time.Second)
		refused()
		time.Sleep(5 * time.Second)
		var epochs [3]id.LeaderEpoch
		for p := range epochs {
			epochs[p] = c.partitionState("t", int32(p)).LeaderEpoch
		}
		for range 10 {
			time.Sleep(7 * time.Second)
			refused()
		}
		for p := range epochs {
			if now := c.partitionState("t", int32(p)).LeaderEpoch; now != epochs[p] {
				t.Errorf("partition %d went from epoch %d to %d", p, epochs[p], now)
			}
			if got, err := c.leader("t", int32(p)).read("t", int32(p), 0); err != nil || got[0] != "v" {
				t.Errorf("read %v, %v", got, err)
			}
		}
		c.brokers[2].setDiskFull(false)
		eventually(t, "the broker with free space to lead all partitions", func() bool { return c.leads(2, "t", 3) == 3 })
	})
}

// A follower with a full disk does not fetch in a busy loop or count as caught up. If it may not
// leave the ISR voluntarily, it is removed for lag.
func TestFullFollowersAreNotInSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		c.produceAnywhere("t", 0)
		c.brokers[2].setDiskFull(true)
		c.brokers[3].setDiskFull(true)
		began := time.Now()
		c.brokers[1].produce("t", 0, 1, time.Minute, batchOf(t, "v"))
		c.waitISR("t", 0, 1)
		if waited := time.Since(began); waited > 15*time.Second {
			t.Errorf("they were in sync for %v", waited)
		}
		calls := c.brokers[2].calls.Load()
		time.Sleep(time.Minute)
		calls = c.brokers[2].calls.Load() - calls
		if calls > 150 {
			t.Errorf("%d fetches in a minute", calls)
		}
	})
}

// A compaction aborts before its output fills the disk. Otherwise each attempt would stop writes to
// all topics, on all replicas at once.
func TestCompactionFillsNoDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const plenty, scale = 8 * logdir.ReservedBytes, 100 // scale multiplies the space that the output uses
		cfg := shortTimeouts
		cfg.Cleaner.Every = time.Second
		c := newCluster(t, 1, cfg)
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		for i := range 40 {
			must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, fmt.Sprint("k", i%30), strings.Repeat("v", 500_000))).Err)
		}
		l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
		must(t, l.Roll(0))
		size := l.Size()
		var free, least, attempts atomic.Int64
		free.Store(plenty)
		least.Store(plenty)
		b.usable.Store(plenty)
		fault := func(op vfs.Op) error {
			switch {
			case !strings.HasSuffix(op.Name, ".log.tmp"):
			case op.Kind == vfs.OpWriteAt:
				least.Store(min(least.Load(), b.usable.Add(-500_000*scale)))
			case op.Kind == vfs.OpRemove, op.Kind == vfs.OpRename:
				b.usable.Store(free.Load())
				attempts.Add(1)
			}
			return nil
		}
		b.fault.Store(&fault)
		c.setConfig("t", "cleanup.policy", "compact")
		eventually(t, "a compaction to end", func() bool { return attempts.Load() > 0 })
		if least.Load() < 2*logdir.ReservedBytes || l.Size() != size {
			t.Fatalf("%d MiB were left of the disk, and %d of %d bytes of the log", least.Load()>>20, l.Size(), size)
		}
		free.Store(4 * plenty)
		eventually(t, "a compaction to succeed", func() bool { return l.Size() < size })
	})
}

// failDeletion reassigns t-0 from broker 1 to broker 2 while one kind of operation fails, and returns the log that stays behind.
func failDeletion(t *testing.T, failing vfs.OpKind) (c *cluster, dir string) {
	c = newCluster(t, 2, Config{})
	c.createTopic("t", 1, []int32{1})
	b := c.leader("t", 0)
	mustProduce(t, b, "t", 0, "v")
	dir = filepath.Join(b.dirOf("t", 0), "t-0")
	c.reassign("t", 2)
	time.Sleep(time.Minute)
	fault := func(op vfs.Op) error {
		if op.Kind == failing {
			return unix.ENOSPC
		}
		return nil
	}
	b.fault.Store(&fault)
	c.completeReassignment("t")
	time.Sleep(time.Minute)
	_, err := b.disk.Stat(dir)
	must(t, err)
	return c, dir
}

// A reassignment is the usual remedy for a full disk.
func TestFailedDeletionOfAReassignedReplicaIsRetried(t *testing.T) {
	for name, failing := range map[string]vfs.OpKind{"log end checkpoint": vfs.OpWriteAt, "rename": vfs.OpRename} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := failDeletion(t, failing)
				c.brokers[1].setDiskFull(false)
				time.Sleep(time.Minute)
				_, err := c.brokers[1].disk.Stat(dir)
				if !errors.Is(err, vfs.ErrNotExist) {
					t.Errorf("the log is still there: %v", err)
				}
			})
		})
	}
}

func TestReplicaThatIsAssignedBackIsNotDeletedByARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := failDeletion(t, vfs.OpRename)
		c.brokers[1].setDiskFull(false)
		c.reassign("t", 2, 1)
		c.waitISR("t", 0, 2)
		time.Sleep(time.Minute)
		_, err := c.brokers[1].disk.Stat(dir)
		must(t, err)
	})
}

func TestHungRetryOfADeletionDelaysNoOtherTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := failDeletion(t, vfs.OpRename)
		resume := make(chan struct{})
		defer close(resume)
		hang := func(op vfs.Op) error {
			if op.Kind == vfs.OpRename && op.Name == dir {
				<-resume
			}
			return nil
		}
		c.brokers[1].fault.Store(&hang)
		time.Sleep(time.Minute)
		c.createTopic("other", 2, []int32{1})
		mustProduce(t, c.leader("other", 0), "other", 0, "v")
	})
}
