package partition

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// syncsRecords reports whether op syncs a segment or the journal.
func syncsRecords(op vfs.Op) bool {
	return op.Kind == vfs.OpSync && (strings.HasSuffix(op.Name, ".log") || strings.Contains(op.Name, "barnabas.journal"))
}

// emptyJournal replays the journal of a crashed broker now, so that it cannot repair later corruption.
func (b *broker) emptyJournal() {
	must(b.c.t, log.ReplayJournal(b.disk, "data", slog.New(slog.DiscardHandler)))
}

// Acknowledged records survive a power loss, through the journal only from Release03Level on.
func TestJournalNeedsItsFeatureLevel(t *testing.T) {
	for _, level := range []uint32{state.Release02Level, state.Release03Level} {
		synctest.Test(t, func(t *testing.T) {
			c := newClusterAt(t, level, 1, Config{})
			c.createTopic("t", 1, []int32{1})
			b := c.leader("t", 0)
			hasJournal := func() bool { _, err := b.disk.Stat("data/barnabas.journal.0"); return err == nil }
			write := func() {
				for i := range 10 {
					if res := b.produce("t", 0, -1, time.Minute, batchOf(t, fmt.Sprint(i))); res.Err != nil {
						t.Fatal(res.Err)
					}
					synctest.Wait()
				}
				if hasJournal() != (level == state.Release03Level) {
					t.Errorf("level %d: journal exists = %t", level, hasJournal())
				}
			}
			write()
			b.crash(rand.New(rand.NewPCG(1, 1)), 0)
			b.start()
			eventually(t, "all records", func() bool { got, _ := b.read("t", 0, 0); return len(got) == 10 })
			write()
			b.stop()
			if hasJournal() {
				t.Errorf("level %d: a clean stop left the journal", level)
			}
		})
	}
}

// While a follower syncs a large batch it fetches the next, but acknowledges neither.
func TestFollowerFetchesDuringItsSync(t *testing.T) {
	for level, want := range map[uint32]id.Offset{state.Release02Level: 1, state.Release03Level: 2} {
		synctest.Test(t, func(t *testing.T) {
			c := newClusterAt(t, level, 2, Config{})
			c.createTopic("t", 1, []int32{1, 2})
			leader, follower := c.leader("t", 0), c.brokers[2]
			time.Sleep(time.Second)
			writable, syncable := make(chan struct{}), make(chan struct{})
			disk := func(op vfs.Op) error {
				if gate := map[vfs.OpKind]chan struct{}{vfs.OpWriteAt: writable, vfs.OpSync: syncable}[op.Kind]; gate != nil && strings.HasSuffix(op.Name, ".log") {
					<-gate
				}
				return nil
			}
			follower.fault.Store(&disk)
			acks := make(chan error, 2)
			for range 2 {
				go func() { acks <- leader.produce("t", 0, -1, time.Minute, batchOf(t, strings.Repeat("x", 600<<10))).Err }()
				synctest.Wait()
			}
			close(writable)
			synctest.Wait()
			info, _ := follower.disk.Stat("data/t-0/00000000000000000000.log")
			if got := id.Offset(info.Size / (600 << 10)); got != want || len(acks) > 0 {
				t.Errorf("level %d: the follower has %d batches, want %d; %d were acknowledged before its sync", level, got, want, len(acks))
			}
			close(syncable)
			began := time.Now()
			for range 2 {
				if err := <-acks; err != nil || time.Since(began) > 0 {
					t.Errorf("level %d: %v, %v after the sync", level, err, time.Since(began))
				}
			}
		})
	}
}

// Its fetches are small enough for the journal, but no producer waits for their commits.
func TestCatchUpDoesNotYieldToItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches, syncTime = 100, 10 * time.Millisecond
		c := newCluster(t, 2, Config{ReplicaFetchBytes: 128 << 10, MinISR: 1})
		c.createTopic("t", 1, []int32{1, 2})
		leader, follower := c.leader("t", 0), c.brokers[2]
		follower.stop()
		c.fence(2, true)
		synctest.Wait()
		for range batches {
			must(t, leader.produce("t", 0, -1, time.Minute, batchOf(t, strings.Repeat("x", 120<<10))).Err)
		}
		disk := func(op vfs.Op) error {
			if syncsRecords(op) {
				time.Sleep(syncTime)
			}
			return nil
		}
		follower.fault.Store(&disk)
		follower.start()
		began := time.Now()
		eventually(t, "the backlog", func() bool {
			info, _ := follower.disk.Stat("data/t-0/00000000000000000000.log")
			return info.Size > batches*120<<10
		})
		if took := time.Since(began); took > batches*syncTime*5/4 {
			t.Errorf("%d syncs of %v took %v", batches, syncTime, took)
		}
	})
}
