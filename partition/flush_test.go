package partition

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// flushCluster has topic t on two brokers, whose syncs take 10 ms.
func flushCluster(t *testing.T, unsyncedAcks bool, settings ...string) (c *cluster, leader *broker) {
	c = newCluster(t, 2, Config{UnsyncedAcks: unsyncedAcks})
	c.createTopic("t", 1, []int32{1, 2})
	leader = c.leader("t", 0)
	c.setConfig("t", settings...)
	time.Sleep(time.Second)
	slow := func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	}
	for _, b := range c.brokers {
		b.fault.Store(&slow)
	}
	t.Cleanup(func() { // virtual time stops while the shutdown waits for the lock of a slow sync
		for _, b := range c.brokers {
			b.fault.Store(nil)
		}
		time.Sleep(time.Second)
	})
	return c, leader
}

func (b *broker) syncedEnd() id.Offset {
	return b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.SyncedEnd()
}

func TestFlushMessagesSyncsBeforeTheAcknowledgement(t *testing.T) {
	for _, tt := range []struct {
		unsyncedAcks bool
		acks         int16
		every        id.Offset
	}{{true, -1, 1}, {true, -1, 3}, {true, 1, 1}, {true, 1, 3}, {false, 1, 1}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, leader := flushCluster(t, tt.unsyncedAcks, "flush.messages", fmt.Sprint(tt.every))
				for end := id.Offset(1); end <= 7; end++ {
					must(t, leader.produce("t", 0, tt.acks, time.Minute, batchOf(t, "x")).Err)
					for _, b := range c.brokers {
						if want := end - end%tt.every; (b == leader || tt.acks == -1) && b.syncedEnd() != want {
							t.Fatalf("after %d records, broker %d has synced %d, want %d", end, b.id, b.syncedEnd(), want)
						}
					}
				}
			})
		})
	}
}

func TestFailedFlushIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, leader := flushCluster(t, true, "flush.messages", "1")
		failing := func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				return unix.EIO
			}
			return nil
		}
		leader.fault.Store(&failing)
		if err := leader.produce("t", 0, 1, time.Minute, batchOf(t, "x")).Err; !errors.Is(err, ErrStorage) && !errors.Is(err, ErrNotLeader) {
			t.Errorf("got %v, want a retriable error", err)
		}
	})
}

func TestFlushMsSyncsEveryReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader := flushCluster(t, true, "flush.ms", "200")
		wantAfter := func(wait time.Duration, want id.Offset) {
			t.Helper()
			time.Sleep(wait)
			for _, b := range c.brokers {
				if b.syncedEnd() != want {
					t.Fatalf("broker %d has synced %d records, want %d", b.id, b.syncedEnd(), want)
				}
			}
		}
		for end := range id.Offset(2) {
			mustProduce(t, leader, "t", 0, "x")
			wantAfter(150*time.Millisecond, end)
			wantAfter(100*time.Millisecond, end+1)
		}
		c.setConfig("t", "flush.ms", "3600000")
		synctest.Wait()
		mustProduce(t, leader, "t", 0, "x")
		wantAfter(time.Second, 2)
		c.setConfig("t", "flush.ms", "200") // also for the records that are waiting
		wantAfter(250*time.Millisecond, 3)
	})
}
