package partition

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func keyValue(t testing.TB, key, value string) []byte {
	t.Helper()
	return keyValueWith(t, record.PlainHeader(), key, value)
}

// keyValueWith builds a one-record batch. An empty value makes it a tombstone.
func keyValueWith(t testing.TB, h record.BatchHeader, key, value string) []byte {
	t.Helper()
	rec := record.Record{Timestamp: time.Now().UnixMilli(), Key: []byte(key)}
	if value != "" {
		rec.Value = []byte(value)
	}
	out, err := record.NewCodecs(0).Build(nil, h, []record.Record{rec})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Every replica, including a rebuilt one, keeps the latest record of each key. The log stays
// readable after cleanup.policy changes.
func TestCompactedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := shortTimeouts
		cfg.Cleaner.Every = time.Second
		c := newCluster(t, 3, cfg)
		c.createTopic("t", 1, []int32{1, 2, 3})
		c.setConfig("t", "cleanup.policy", "compact", "segment.bytes", "500", "min.cleanable.dirty.ratio", "0.1")
		b := c.leader("t", 0)
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Compacts })
		newest := map[string]id.Offset{}
		write := func(n int) {
			for i := range n {
				key := fmt.Sprint("k", i%7)
				res := c.leader("t", 0).produce("t", 0, -1, time.Minute, keyValue(t, key, fmt.Sprint("v", i)))
				if res.Err != nil {
					t.Fatal(res.Err)
				}
				newest[key] = res.BaseOffset
			}
		}
		small := func(when string) {
			t.Helper()
			for n, b := range c.brokers {
				eventually(t, fmt.Sprintf("the log of broker %d to be compacted %s", n, when), func() bool {
					r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
					return r != nil && r.Status().Log.Size() < 2500
				})
			}
			got, err := c.leader("t", 0).read("t", 0, 0)
			if err != nil {
				t.Fatal(err)
			}
			for key, at := range newest {
				if got[at] == "" {
					t.Errorf("%s: the newest record of %s, at %d, is gone", when, key, at)
				}
			}
		}
		write(200)
		small("after 200 records")
		if res := b.produce("t", 0, -1, time.Minute, batchOf(t, "no key")); !errors.Is(res.Err, record.ErrInvalidRecord) {
			t.Errorf("a record without a key: %v", res.Err)
		}
		c.setConfig("t", "cleanup.policy", "delete")
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return !c.Compacts })
		other := c.brokers[b.id%3+1]
		other.stop()
		must(t, vfs.RemoveAll(other.disk, "data/t-0"))
		other.start()
		write(20)
		eventually(t, "the new replica to be in sync", func() bool { return len(c.partitionState("t", 0).ISR) == 3 })
		c.elect("t", 0, other.id)
		small("at the new replica")
		for _, b := range c.brokers {
			b.stop()
		}
		for n := id.BrokerID(1); n <= 3; n++ {
			c.brokers[n].start()
		}
		small("after a restart")
	})
}

// A replica misses a tombstone and an abort marker that compaction then removes. It must still
// compact its log, and as leader must not serve the deleted or aborted record.
func TestMissedDeletesStayDeleted(t *testing.T) {
	for name, miss := range map[string]func(t *testing.T, b *broker, meanwhile func()){
		"away": func(_ *testing.T, b *broker, meanwhile func()) {
			b.stop()
			b.c.fence(b.id, true)
			meanwhile()
			b.start()
		},
		"restored from a backup": func(_ *testing.T, b *broker, meanwhile func()) {
			restoreOldDisk(b, meanwhile)
			b.rolledBack = true
			b.start()
		},
		"restored from a backup while in the ISR": func(t *testing.T, b *broker, meanwhile func()) {
			restoreOldDisk(b, meanwhile)
			b.start()
			if !slices.Contains(b.c.partitionState("t", 0).ISR, b.id) {
				t.Error("it is out of the ISR")
			}
			eventually(t, "it to leave the ISR", func() bool { return !slices.Contains(b.c.partitionState("t", 0).ISR, b.id) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testMissedDeletes(t, miss) })
		})
	}
}

// restoreOldDisk runs meanwhile, then stops the broker and reverts its disk to the earlier state.
func restoreOldDisk(b *broker, meanwhile func()) {
	b.keepsISR = true
	b.stop()
	old := b.disk.CrashClone(rand.New(rand.NewPCG(1, 1)), vfs.Crash{Keep: 1})
	b.start()
	b.c.waitISR("t", 0, 3)
	meanwhile()
	b.stop()
	b.disk = old
}

func testMissedDeletes(t *testing.T, miss func(*testing.T, *broker, func())) {
	c := compacting(t, "delete.retention.ms", "100")
	b := c.leader("t", 0)
	put := func(h record.BatchHeader, transaction, key, value string) {
		t.Helper()
		res := b.m.Append(t.Context(), []AppendItem{{Topic: "t", Records: keyValueWith(t, h, key, value), Version: 9, TransactionalID: transaction}}, -1, time.Minute)[0]
		must(t, res.Err)
	}
	put(record.PlainHeader(), "", "gone", "deleted")
	w := c.writer("w")
	w.add("t", 0)
	h := idempotent(w.producer.ID, w.producer.Epoch, 0)
	h.Transactional = true
	put(h, "w", "never", "aborted")
	put(record.PlainHeader(), "", "k0", "v")
	away := c.brokers[3]
	miss(t, away, func() {
		w.end(false)
		eventually(t, "the end of the transaction", w.completed)
		put(record.PlainHeader(), "", "gone", "")
		eventually(t, "the tombstones to be removed", func() bool {
			c.overwrite()
			return b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.DeletesFrom() > 4
		})
	})
	c.waitISR("t", 0, 3)
	c.overwrite()
	for _, b := range c.brokers {
		l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
		eventually(t, fmt.Sprintf("the log of broker %d to be small", b.id), func() bool { return l.Size() < 2500 })
	}
	if !c.elect("t", 0, away.id) {
		t.Fatal("no election")
	}
	b = c.leader("t", 0)
	got, err := b.read("t", 0, 0)
	must(t, err)
	for at, value := range got {
		if value == "deleted" || value == "aborted" {
			t.Errorf("offset %d is back: %s", at, value)
		}
	}
}

// Compaction obeys log.cleaner.io.max.bytes.per.second.
func TestCompactionIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := shortTimeouts
		cfg.Cleaner.Every, cfg.Cleaner.BytesPerSecond = time.Second, 1000
		c := newCluster(t, 1, cfg)
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "segment.bytes", "5000")
		b := c.leader("t", 0)
		b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Log.SegmentBytes == 5000 })
		for range 200 {
			if res := b.produce("t", 0, -1, time.Minute, keyValue(t, "k", "v")); res.Err != nil {
				t.Fatal(res.Err)
			}
		}
		size := func() int64 { return b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.Size() }
		before, began := size(), time.Now()
		c.setConfig("t", "cleanup.policy", "compact")
		eventually(t, "the log to be small", func() bool { return size() < 5000 })
		least := time.Duration(2*(before-5000)/1000) * time.Second // all but the active segment is read twice
		if took := time.Since(began); took < least || took > 2*least {
			t.Errorf("a log of %d bytes was compacted within %v, want %v", before, took, least)
		}
	})
}

// log.cleaner.threads sets the number of concurrent compactions.
func TestCleanerThreads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{SegmentBytes: 200, CleanupPolicy: "compact", Cleaner: Cleaner{Threads: 2, Every: time.Minute, BytesPerSecond: 1}})
		c.createTopic("t", 1, []int32{1}, []int32{1}, []int32{1})
		for i := range int32(30) {
			must(t, c.leader("t", i%3).produce("t", i%3, -1, time.Minute, keyValue(t, "k", "v")).Err)
		}
		var read sync.Map
		note := func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt && filepath.Ext(op.Name) == ".log" {
				read.Store(filepath.Dir(op.Name), true)
			}
			return nil
		}
		c.brokers[1].fault.Store(&note)
		time.Sleep(2 * time.Minute) // the throttle keeps them from finishing
		begun := 0
		for range read.Range {
			begun++
		}
		if begun != 2 {
			t.Errorf("%d compactions have begun", begun)
		}
	})
}

// compacting starts three brokers with a continuously compacted topic "t".
func compacting(t *testing.T, settings ...string) *cluster {
	cfg := shortTimeouts
	cfg.Cleaner.Every = time.Second
	c := newCluster(t, 3, cfg)
	c.latency = time.Millisecond
	c.createTopic("t", 1, []int32{1, 2, 3})
	c.setConfig("t", append([]string{"cleanup.policy", "compact,delete", "segment.bytes", "500", "min.cleanable.dirty.ratio", "0.01"}, settings...)...)
	c.leader("t", 0).awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Compacts })
	return c
}

// overwrite rewrites a few keys for long enough that several compactions run.
func (c *cluster) overwrite() {
	for i := range 40 {
		must(c.t, c.leader("t", 0).produce("t", 0, -1, time.Minute, keyValue(c.t, fmt.Sprint("k", i%3), fmt.Sprint("v", i))).Err)
		time.Sleep(100 * time.Millisecond)
	}
}

// A replica is elected with an empty log and hands over to a longer one. The first batch that it
// then fetches follows a compaction gap and is older than its own leader epoch.
func TestEmptyFormerLeaderReplicatesCompactedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := compacting(t)
		c.overwrite()
		c.restoreMetadata(c.backup())
		emptied := c.brokers[1]
		must(t, vfs.RemoveAll(emptied.disk, "data/t-0"))
		emptied.start()
		eventually(t, "the empty log to be elected", func() bool {
			r := emptied.m.replicas.Find(id.TopicPartition{Topic: "t"})
			if r == nil {
				return false
			}
			return r.Status().Role == replica.Leading
		})
		c.brokers[2].start()
		c.brokers[3].start()
		c.leader("t", 0)
		c.waitISR("t", 0, 3)

		epochs := func() []log.EpochStart {
			return emptied.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.Epochs()
		}
		before := epochs()
		emptied.crash(rand.New(rand.NewPCG(1, 1)), 1)
		emptied.start()
		c.waitISR("t", 0, 3)
		if after := epochs(); len(before) != 1 || !slices.Equal(before, after) {
			t.Errorf("its epochs are %v, and %v after a kill", before, after)
		}
	})
}

// A leader dies with an unreplicated record. Compaction removes its successor's first records, so a
// rebuilt replica cannot see where that epoch began. When that replica leads, the old leader must
// still truncate the record.
func TestEpochStartInsideCompactionGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := compacting(t)
		old, filled := c.brokers[1], c.brokers[3]
		must(t, old.produce("t", 0, -1, time.Minute, keyValue(t, "key", "acknowledged")).Err)
		c.brokers[2].unreachable.Store(old.id, struct{}{})
		filled.unreachable.Store(old.id, struct{}{})
		must(t, old.produce("t", 0, 1, time.Minute, keyValue(t, "key", "never committed")).Err)
		c.stopAndFence(old.id)
		c.brokers[2].unreachable.Clear()
		filled.unreachable.Clear()
		c.overwrite()
		c.stopAndFence(filled.id)
		must(t, vfs.RemoveAll(filled.disk, "data/t-0"))
		filled.start()
		c.waitISR("t", 0, 2)
		eventually(t, "the new replica to lead", func() bool { return c.elect("t", 0, filled.id) })
		old.start()
		c.waitISR("t", 0, 3)
		c.overwrite()
		eventually(t, "the old leader to lead", func() bool { return c.elect("t", 0, old.id) })
		got, err := c.leader("t", 0).read("t", 0, 0)
		if err != nil || got[0] != "acknowledged" || got[1] != "" {
			t.Errorf("offset 0 is %q, offset 1 %q, %v", got[0], got[1], err)
		}
	})
}

// While a replica is offline, a transaction's records are deleted and its marker is compacted away.
// The transaction must not stay open there, since that would block compaction forever.
func TestMissedMarkerOfDeletedRecords(t *testing.T) {
	for _, behind := range []int{0, 1} { // records that the replica has after the deleted ones
		synctest.Test(t, func(t *testing.T) {
			c := compacting(t, "delete.retention.ms", "100")
			b, away, w := c.leader("t", 0), c.brokers[3], c.writer("w")
			w.add("t", 0)
			h := idempotent(w.producer.ID, w.producer.Epoch, 0)
			h.Transactional = true
			must(t, b.m.Append(t.Context(), []AppendItem{{Topic: "t", Records: keyValueWith(t, h, "key", "v"), Version: 9, TransactionalID: w.id}}, -1, time.Minute)[0].Err)
			l := b.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log
			must(t, l.Roll(0))
			for range behind {
				must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, "k0", "v")).Err)
			}
			c.stopAndFence(away.id)
			w.end(true)
			must(t, b.m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: 1}}, time.Minute)[0].Err)
			eventually(t, "the marker to be removed", func() bool { c.overwrite(); return l.DeletesFrom() > 0 })
			away.start()
			c.waitISR("t", 0, 3)
			if open := away.m.replicas.Find(id.TopicPartition{Topic: "t"}).Status().Log.Producers().OpenTransactions(); len(open) > 0 {
				t.Errorf("with %d later records: open transactions %v", behind, open)
			}
		})
	}
}

// An unclean election loses a record whose predecessor was already compacted away. Followers must
// get the predecessor back from the new leader, whether they compacted their own log or replicated
// a compacted one.
func TestUncleanElectionRestoresCompactedRecord(t *testing.T) {
	for i := range 4 {
		filled, killed := i&1 != 0, i&2 != 0
		t.Run(fmt.Sprintf("filled: %v, killed: %v", filled, killed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := compacting(t, "min.insync.replicas", "1")
				put := func(key, value string) {
					must(t, c.leader("t", 0).produce("t", 0, -1, time.Minute, keyValue(t, key, value)).Err)
				}
				put("key", "first")
				put("other", "stays")
				c.stopAndFence(3)
				if filled {
					c.stopAndFence(2)
					must(t, vfs.RemoveAll(c.brokers[2].disk, "data/t-0"))
				}
				put("key", "second")
				c.overwrite()
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "" {
					t.Fatalf("not compacted: %v, %v", got, err)
				}
				c.setConfig("t", "cleanup.policy", "delete")
				if filled {
					c.brokers[2].start()
					c.waitISR("t", 0, 2)
				}
				if killed {
					c.brokers[2].crash(rand.New(rand.NewPCG(1, 1)), 0)
				}
				c.stopAndFence(2, 1)
				c.brokers[3].start()
				c.electUnclean(3)
				put("third", "v")
				c.brokers[2].start()
				c.waitISR("t", 0, 2)
				eventually(t, "broker 2 to lead", func() bool { return c.elect("t", 0, 2) })
				if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "first" || len(got) != 3 {
					t.Errorf("it has %v, %v", got, err)
				}
			})
		})
	}
}

// As above, but the follower's disk fails at each step of discarding its log. The remainder must
// not be mistaken for a prefix of the leader's log.
func TestDiskFailureWhileDiscardingCompactedLog(t *testing.T) {
	for step, over := int32(1), false; !over; step++ {
		synctest.Test(t, func(t *testing.T) {
			c := compacting(t, "min.insync.replicas", "1", "segment.bytes", "100")
			put := func(key, value string) {
				must(t, c.leader("t", 0).produce("t", 0, -1, time.Minute, keyValue(t, key, value)).Err)
			}
			put("key", "first")
			put("other", strings.Repeat("stays", 4))
			put("another", strings.Repeat("stays", 4))
			c.stopAndFence(3)
			put("key", "second")
			put("last", "v")
			put("last", "v")
			time.Sleep(10 * time.Second)
			if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "" {
				t.Fatalf("not compacted: %v, %v", got, err)
			}
			c.setConfig("t", "cleanup.policy", "delete")
			c.stopAndFence(2, 1)
			c.brokers[3].start()
			c.electUnclean(3)
			put("third", "v")

			b := c.brokers[2]
			var steps atomic.Int32
			stops := func(op vfs.Op) error {
				goes := (op.Kind == vfs.OpRemove || op.Kind == vfs.OpRename) && strings.HasPrefix(op.Name, "data/t-0") && (op.Name == "data/t-0" || strings.HasSuffix(op.Name, ".log"))
				if goes && steps.Add(1) >= step || steps.Load() >= step && strings.HasPrefix(op.Name, "data/t-0") {
					return unix.EIO
				}
				return nil
			}
			b.fault.Store(&stops)
			b.start()
			time.Sleep(5 * time.Second)
			over = steps.Load() < step
			b.crash(rand.New(rand.NewPCG(1, 1)), 1)
			b.fault.Store(nil)
			b.start()
			c.waitISR("t", 0, 2)
			eventually(t, "broker 2 to lead", func() bool { return c.elect("t", 0, 2) })
			if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || got[0] != "first" || len(got) != 4 {
				t.Errorf("stopped at step %d, it has %v, %v", step, got, err)
			}
		})
		over = over || t.Failed()
	}
}
