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
)

// syncsRecords reports whether op syncs a segment or the journal.
func syncsRecords(op vfs.Op) bool {
	return op.Kind == vfs.OpSync && (strings.HasSuffix(op.Name, ".log") || strings.Contains(op.Name, "barnabas.journal"))
}

// emptyJournal replays the journal of a crashed broker now, so that it cannot repair later corruption.
func (b *broker) emptyJournal() {
	must(b.c.t, log.ReplayJournal(b.disk, "data", slog.New(slog.DiscardHandler)))
}

func TestAcknowledgedRecordsSurviveAPowerLossThroughTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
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
			if !hasJournal() {
				t.Error("there is no journal")
			}
		}
		write()
		b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		b.start()
		eventually(t, "all records", func() bool { got, _ := b.read("t", 0, 0); return len(got) == 10 })
		write()
		b.stop()
		if hasJournal() {
			t.Error("a clean stop left the journal")
		}
	})
}

// While a follower syncs a large batch it fetches the next, but acknowledges neither.
func TestFollowerFetchesDuringItsSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		leader, follower := c.leader("t", 0), c.brokers[2]
		time.Sleep(time.Second)
		writable, syncable := make(chan struct{}), make(chan struct{})
		disk := func(op vfs.Op) error {
			if released := map[vfs.OpKind]chan struct{}{vfs.OpWriteAt: writable, vfs.OpSync: syncable}[op.Kind]; released != nil && strings.HasSuffix(op.Name, ".log") {
				<-released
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
		if got := id.Offset(info.Size / (600 << 10)); got != 2 || len(acks) > 0 {
			t.Errorf("the follower has %d batches, want 2; %d were acknowledged before its sync", got, len(acks))
		}
		close(syncable)
		began := time.Now()
		for range 2 {
			if err := <-acks; err != nil || time.Since(began) > 0 {
				t.Errorf("%v, %v after the sync", err, time.Since(began))
			}
		}
	})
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
			logs := follower.m.DescribeLogs()
			return len(logs) == 1 && logs[0].Size > batches*120<<10
		})
		if took := time.Since(began); took > batches*syncTime*5/4 {
			t.Errorf("%d syncs of %v took %v", batches, syncTime, took)
		}
	})
}
