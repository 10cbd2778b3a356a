package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
)

// blockRecords is the number of records that newBlockCluster writes. They fill several blocks.
const blockRecords = 200

func newBlockCluster(t *testing.T, replicas int, cfg Config) *cluster {
	c := newCluster(t, replicas, cfg)
	c.createTopic("t", 1, []int32{1, 2, 3}[:replicas])
	c.write(blockRecords)
	time.Sleep(5 * time.Second) // until the leader has no records in memory
	return c
}

// setUnreadable changes the block in which a batch begins.
func (b *broker) setUnreadable(batch storedBatch, unreadable bool) {
	must(b.c.t, b.disk.SetUnreadable(batch.file, int64(batch.at), unreadable))
}

func (b *broker) problem() string { return fmt.Sprint(b.m.DescribeLogs()[0].Failure) }

// awaitRepair waits until a broker is in sync, and has the same readable segments as broker 3.
func (b *broker) awaitRepair(t *testing.T) {
	t.Helper()
	time.Sleep(3 * time.Minute)
	b.c.waitISR("t", 0, 3)
	if !bytes.Equal(segmentBytes(t, b), segmentBytes(t, b.c.brokers[3])) || !b.m.Sound() {
		t.Errorf("the replica was not repaired: %s", b.problem())
	}
}

func (b *broker) dropCorrupt(t *testing.T) []adminapi.OffsetRange {
	t.Helper()
	plan, err := b.m.DropCorrupt(t.Context(), adminapi.RepairRequest{Topic: "t", DryRun: true})
	must(t, err)
	_, err = b.m.DropCorrupt(t.Context(), adminapi.RepairRequest{Topic: "t", Drop: plan.Drop})
	must(t, err)
	if !b.m.Sound() {
		t.Errorf("after the repair: %s", b.problem())
	}
	return plan.Drop
}

func TestUnreadableBlockIsRepairedFromAPeer(t *testing.T) {
	for name, c := range map[string]struct {
		broker id.BrokerID
		batch  int
		scrub  int64
		find   func(*broker)
	}{
		"by a fetch":     {broker: 1, batch: 100, find: func(b *broker) { b.fetch("t", 0, 100) }},
		"by the scrub":   {broker: 2, batch: 100, scrub: 1 << 20, find: func(*broker) {}},
		"by an append":   {broker: 2, batch: blockRecords - 1, find: func(b *broker) { b.c.write(1) }},
		"by a recovery":  {broker: 1, batch: 100, find: (*broker).crashAndScan},
		"at the log end": {broker: 1, batch: blockRecords - 1, find: (*broker).crashAndScan},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBlockCluster(t, 3, Config{ScrubBytesPerSecond: c.scrub, ScrubEvery: time.Minute}).brokers[c.broker]
				b.setUnreadable(storedBatches(t, b)[c.batch], true)
				c.find(b)
				b.awaitRepair(t)
			})
		})
	}
}

// crashAndScan restarts a broker without saved descriptions.
func (b *broker) crashAndScan() {
	b.keepsISR = true
	b.crash(rand.New(rand.NewPCG(1, 1)), 1)
	b.c.fence(b.id, true)
	must(b.c.t, vfs.RemoveAll(b.disk, "data/barnabas.recovery"))
	b.start()
}

func TestBrokerStartsWithAnUnreadableFile(t *testing.T) {
	for name, position := range map[string]int64{"barnabas.journal.0": 3 * vfs.BlockSize, "t-0/partition.metadata": 0, logdir.EndsFile: 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBlockCluster(t, 3, Config{}).brokers[1]
				dir := "data"
				if name == logdir.EndsFile {
					dir = b.m.cfg.EndsDir
				}
				must(t, b.disk.SetUnreadable(filepath.Join(dir, name), position, true))
				b.crashAndScan()
				b.awaitRepair(t)
			})
		})
	}
}

func TestUnreadableJournalStopsOnlyThePartitionsWithoutAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBlockCluster(t, 3, Config{})
		c.createTopic("only", 2, []int32{1})
		b := c.leader("only", 0)
		for range 10 {
			mustProduce(t, b, "only", 0, "v")
		}
		time.Sleep(2 * time.Second)
		const journal, block = "data/barnabas.journal.0", 3 * vfs.BlockSize
		must(t, b.disk.SetUnreadable(journal, block, true))
		must(t, b.disk.Link(journal, "kept"))
		b.crashAndScan()
		time.Sleep(time.Minute)
		c.waitISR("t", 0, 3)
		if n, why := b.m.Failed(); n != 1 || !strings.Contains(why.Error(), "dd if=/dev/zero of=data/only-0/") {
			t.Errorf("%d replicas are offline: %v", n, why)
		}
		must(t, b.disk.SetUnreadable("kept", block, false))
		b.awaitRepair(t)
		if got, err := c.leader("only", 0).read("only", 0, 0); len(got) != 10 {
			t.Errorf("%d records: %v", len(got), err)
		}
	})
}

func TestRepairOfTheOnlyCopyDropsOnlyWhatIsStillUnreadable(t *testing.T) {
	for _, passes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newBlockCluster(t, 1, Config{})
			b := c.brokers[1]
			time.Sleep(time.Minute) // for the journal to sync the segments
			bad := storedBatches(t, b)[100]
			b.setUnreadable(bad, true)
			b.crashAndScan()
			c.write(1)
			if !strings.Contains(b.problem(), "barnabas topic repair t:0") {
				t.Errorf("problem: %s", b.problem())
			}
			b.setUnreadable(bad, !passes)
			want := blockRecords + 1
			for _, r := range b.dropCorrupt(t) {
				want -= int(r.Last - r.First + 1)
			}
			got, err := b.read("t", 0, 0)
			lost := blockRecords + 1 - want
			if len(got) != want || (lost == 0) != passes || lost > vfs.BlockSize/len(bad.Batch)+2 {
				t.Errorf("the error passes: %t; %d records dropped, %d read: %v", passes, lost, len(got), err)
			}
		})
	}
}

func TestOnlyCopyIsSoundOnceAllItsBlocksAreReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBlockCluster(t, 1, Config{}).brokers[1]
		stored := storedBatches(t, b)
		bad := []int{20, 150}
		for _, offset := range bad {
			b.setUnreadable(stored[offset], true)
			b.fetch("t", 0, id.Offset(offset))
		}
		for _, offset := range bad {
			time.Sleep(time.Hour)
			if b.m.Sound() {
				t.Fatalf("offset %d is unreadable, but not reported", offset)
			}
			b.setUnreadable(stored[offset], false)
		}
		time.Sleep(11 * time.Minute)
		if got, err := b.read("t", 0, 0); len(got) != blockRecords || !b.m.Sound() {
			t.Errorf("%d records, %v; problem: %s", len(got), err, b.problem())
		}
	})
}

// As on shared storage that is still recovering from a power cut.
func TestReplicasDoNotRelyOnEachOthersUnreadableJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBlockCluster(t, 2, Config{})
		const journal, block = "data/barnabas.journal.0", 3 * vfs.BlockSize
		for _, b := range c.brokers {
			must(t, b.disk.SetUnreadable(journal, block, true))
			must(t, b.disk.Link(journal, "kept"))
			must(t, b.disk.SyncDir("."))
			b.keepsISR = true
			b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		}
		for _, b := range c.brokers {
			b.start()
		}
		time.Sleep(time.Minute)
		for _, b := range c.brokers {
			must(t, b.disk.SetUnreadable("kept", block, false))
		}
		time.Sleep(time.Minute)
		if got, err := c.leader("t", 0).read("t", 0, 0); len(got) != blockRecords {
			t.Errorf("%d records: %v", len(got), err)
		}
	})
}

func TestOnlyCopyWithAnUnreadableEndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBlockCluster(t, 1, Config{})
		b := c.brokers[1]
		time.Sleep(time.Minute) // for the journal to sync the segments
		last := storedBatches(t, b)[blockRecords-1]
		b.setUnreadable(last, true)
		b.crashAndScan()
		time.Sleep(time.Minute)
		if !strings.Contains(b.problem(), "dd if=/dev/zero") {
			t.Errorf("problem: %s", b.problem())
		}
		b.setUnreadable(last, false)
		time.Sleep(time.Minute)
		if got, err := c.leader("t", 0).read("t", 0, 0); len(got) != blockRecords || !b.m.Sound() {
			t.Errorf("%d records, %v; problem: %s", len(got), err, b.problem())
		}
	})
}

func TestRepairRebuildsAnUnreadableTransactionIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBadBlockRun(t, rand.New(rand.NewPCG(1, 1)), 1, 2000)
		r.write(60)
		for _, w := range r.writers {
			r.end(w, false)
		}
		b := r.brokers[1]
		must(t, b.disk.SetUnreadable("data/t-0/00000000000000000000.txnindex", 0, true))
		missed := r.check()
		time.Sleep(time.Minute) // for the second read
		if len(missed) == 0 || b.m.Sound() {
			t.Fatal("the index was not missed")
		}
		if dropped, failed := b.dropCorrupt(t), r.check(); len(dropped) > 0 || len(failed) > 0 {
			t.Errorf("dropped %v; offsets %v are not served", dropped, failed)
		}
	})
}

func TestDirectoryThatFailsAllReadsGoesOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{Dirs: threeDirs})
		c.createTopic("t", 1, []int32{1}, []int32{1}, []int32{1})
		b := c.brokers[1]
		for p := range int32(3) {
			c.produceAnywhere("t", p)
		}
		time.Sleep(5 * time.Second)
		fault := func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt && strings.HasPrefix(op.Name, "b/") {
				return syscall.EIO
			}
			return nil
		}
		b.fault.Store(&fault)
		for p := range int32(3) {
			b.fetch("t", p, 0)
		}
		time.Sleep(time.Minute)
		if b.m.Disks()[1].Lost == nil {
			t.Error("the directory is online")
		}
		b.fault.Store(nil)
		time.Sleep(time.Minute)
		for p := range int32(3) {
			if got, err := c.leader("t", p).read("t", p, 0); len(got) != 1 || !b.m.Sound() {
				t.Errorf("partition %d has %d records: %v", p, len(got), err)
			}
		}
	})
}
