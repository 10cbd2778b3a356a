package partition

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// segmentBytes concatenates a broker's segments of t-0.
func segmentBytes(t *testing.T, b *broker) []byte { return bytesOfFiles(t, b, ".log") }

func bytesOfFiles(t *testing.T, b *broker, suffix string) (all []byte) {
	t.Helper()
	b.writeCachedRecords()
	names, err := b.disk.ReadDir("data/t-0")
	must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, suffix) {
			data, err := vfs.ReadFile(b.disk, "data/t-0/"+name)
			if errors.Is(err, vfs.ErrNotExist) {
				continue // just removed by a repair
			}
			must(t, err)
			all = append(all, data...)
		}
	}
	return all
}

// A bit flips in each file of a leader or follower, one by one. No wrong record is served, and the next
// scrub pass triggers a repair.
func TestScrubHeals(t *testing.T) {
	seed := testtool.Seed(t)
	for _, victim := range []id.BrokerID{1, 2} {
		t.Run(fmt.Sprintf("broker %d", victim), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, uint64(victim)))
				c := newCluster(t, 3, Config{SegmentBytes: 500, ScrubBytesPerSecond: 1 << 20, ScrubEvery: time.Minute})
				c.createTopic("t", 1, []int32{1, 2, 3})
				want := map[id.Offset]string{}
				for n := range 30 {
					v := fmt.Sprintf("value %d", n)
					want[mustProduce(t, c.leader("t", 0), "t", 0, v)] = v
				}
				check := func(all bool) {
					t.Helper()
					for at := range want {
						got, err := c.leader("t", 0).read("t", 0, at)
						for o, v := range got {
							if want[o] != v {
								t.Fatalf("read %q at %d, want %q", v, o, want[o])
							}
						}
						if all && (err != nil || len(got) != len(want)-int(at)) {
							t.Fatalf("%d records from %d on: %v", len(got), at, err)
						}
					}
				}
				b := c.brokers[victim]
				c.waitISR("t", 0, 3)
				names, err := b.disk.ReadDir("data/t-0")
				must(t, err)
				for _, name := range names {
					c.elect("t", 0, 1)
					c.leader("t", 0)
					if now, _ := b.disk.ReadDir("data/t-0"); !slices.Contains(now, name) {
						continue // a repair changed the segment boundaries
					}
					flipRandomBit(t, rng, b.disk, "data/t-0/"+name)
					check(false)
					time.Sleep(2 * time.Minute)
					c.waitISR("t", 0, 3)
					check(true)
				}
				if len(names) < 20 {
					t.Errorf("only %d files", len(names))
				}
				for _, leader := range c.brokers {
					if !c.elect("t", 0, leader.id) && c.partitionState("t", 0).Leader != leader.id {
						t.Fatal("it cannot lead")
					}
					check(true)
				}
			})
		})
	}
}

// A corrupt only replica is not truncated. It reports the failure and serves its intact records.
func TestScrubOfTheOnlyReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{SegmentBytes: 500, ScrubBytesPerSecond: 1 << 20, ScrubEvery: time.Minute})
		c.createTopic("t", 1, []int32{1})
		for range 20 {
			mustProduce(t, c.leader("t", 0), "t", 0, "v")
		}
		b := c.brokers[1]
		before := segmentBytes(t, b)
		f, err := b.disk.OpenRW("data/t-0/00000000000000000000.log")
		must(t, err)
		_, err = f.WriteAt([]byte{0xff}, 70)
		must(t, err)
		corrupted := segmentBytes(t, b)
		if bytes.Equal(before, corrupted) {
			t.Fatal("the segment was not corrupted")
		}
		eventually(t, "the corruption to be reported", func() bool { return b.m.DescribeLogs()[0].Failure != nil })
		mustProduce(t, c.leader("t", 0), "t", 0, "w")
		if got, err := b.read("t", 0, 10); err != nil || len(got) != 11 {
			t.Errorf("%d records after the corruption: %v", len(got), err)
		}
		if !bytes.HasPrefix(segmentBytes(t, b), corrupted) {
			t.Error("the only copy was changed")
		}
	})
}

// Unrepaired corruption is found again without waiting for the next scrub pass.
func TestKnownCorruptionIsReportedAfterRestart(t *testing.T) {
	for _, finder := range []string{"the scrub", "a reader"} {
		t.Run(finder, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const every = 20 * time.Minute
				c := newCluster(t, 1, Config{SegmentBytes: 500, ScrubBytesPerSecond: 1 << 20, ScrubEvery: every})
				c.createTopic("t", 1, []int32{1})
				for range 20 {
					mustProduce(t, c.leader("t", 0), "t", 0, "v")
				}
				b := c.brokers[1]
				damaged := func() bool { return b.m.DescribeLogs()[0].Failure != nil }
				time.Sleep(time.Minute) // the first pass is over
				b.stop()
				f, err := b.disk.OpenRW("data/t-0/00000000000000000000.log")
				must(t, err)
				_, err = f.WriteAt([]byte{0xff}, 65)
				must(t, errors.Join(err, f.Sync()))
				b.start()
				c.leader("t", 0)
				if damaged() {
					t.Fatal("startup already found the corruption")
				}
				if finder == "a reader" {
					b.fetch("t", 0, 0)
				} else {
					time.Sleep(every)
				}
				synctest.Wait()
				if !damaged() {
					t.Fatal("the corruption was not found")
				}
				for range 2 {
					b.crash(rand.New(rand.NewPCG(1, 1)), 0)
					b.start()
					eventually(t, "the corruption to be reported again", damaged)
					synctest.Wait()
				}
			})
		})
	}
}

// Scrubbing rebuilds a stale transaction index, which would expose aborted records.
func TestScrubRepairsTransactionIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const every = 10 * time.Hour
		c := newCluster(t, 1, Config{SegmentBytes: 300, ScrubBytesPerSecond: 1 << 20, ScrubEvery: every})
		c.createTopic("t", 1, []int32{1})
		for range 5 {
			w := c.writer("w")
			w.add("t", 0)
			must(t, w.write(c.leader("t", 0), "t", 0, "aborted"))
			w.end(false)
			eventually(t, "the marker", w.completed)
		}
		b := c.leader("t", 0)
		listed := func() int {
			r := b.m.replicas.Find(id.TopicPartition{Topic: "t"})
			all, err := r.Status().Log.Aborted(0, log.All)
			must(t, err)
			return len(all)
		}
		time.Sleep(every / 2) // the first pass is over
		b.stop()
		must(t, vfs.WriteFileAtomic(b.disk, "data/t-0/00000000000000000001.txnindex", make([]byte, 4))) // no entry, and its checksum
		b.start()
		c.leader("t", 0)
		if listed() == 5 {
			t.Fatal("startup already rebuilt the index")
		}
		time.Sleep(every)
		if listed() != 5 {
			t.Errorf("%d of 5 aborted transactions are listed after all was read again", listed())
		}
	})
}

// A scrub pass resumes after a restart, and the next one starts on schedule.
func TestScrubResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const every, rate = 10 * time.Hour, 10
		c := newCluster(t, 1, Config{ScrubBytesPerSecond: rate, ScrubEvery: every})
		c.createTopic("t", 1, []int32{1}, []int32{1}, []int32{1}, []int32{1})
		b := c.brokers[1]
		var read atomic.Int64
		fault := func(op vfs.Op) error {
			if op.Kind == vfs.OpReadAt && strings.HasSuffix(op.Name, ".log") && op.Len > 5000 { // excludes the small reads at startup
				read.Add(int64(op.Len))
			}
			return nil
		}
		b.fault.Store(&fault)
		for p := range int32(4) {
			for range 10 {
				mustProduce(t, c.leader("t", p), "t", p, strings.Repeat("v", 1000))
			}
		}
		size := int64(0)
		for _, l := range b.m.DescribeLogs() {
			size += l.Size
		}
		time.Sleep(every / 2) // the first pass ran on nearly empty logs
		read.Store(0)
		time.Sleep(every / 2)
		for range 10 {
			time.Sleep(time.Duration(size/rate/8) * time.Second)
			b.stop()
			b.start()
			c.leader("t", 0)
		}
		if read := read.Load(); read != size {
			t.Errorf("a pass over %d bytes has read %d", size, read)
		}
		time.Sleep(every)
		if read := read.Load(); read != 2*size {
			t.Errorf("two passes over %d bytes have read %d", size, read)
		}
	})
}

// A replica elected with known corruption hands over and is repaired.
func TestCorruptReplicaHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{SegmentBytes: 500})
		c.createTopic("t", 1, []int32{1, 2, 3})
		for range 20 {
			mustProduce(t, c.leader("t", 0), "t", 0, "v")
		}
		c.waitISR("t", 0, 3)
		b := c.brokers[1]
		b.keepsISR = true
		for _, other := range c.brokers { // it is elected as soon as it is back
			other.stop()
		}
		f, err := b.disk.OpenRW("data/t-0/00000000000000000000.log")
		must(t, err)
		_, err = f.WriteAt([]byte{0xff}, 70)
		must(t, err)
		must(t, vfs.RemoveAll(b.disk, "data/t-0/00000000000000000000.index")) // so that the segment is read at the start
		for i := range 3 {
			c.brokers[id.BrokerID(i+1)].start()
		}
		eventually(t, "the replica to heal", func() bool {
			return len(c.partitionState("t", 0).ISR) == 3 && bytes.Equal(segmentBytes(t, b), segmentBytes(t, c.brokers[2]))
		})
		c.elect("t", 0, 1)
		if got, err := c.leader("t", 0).read("t", 0, 0); err != nil || len(got) != 20 {
			t.Errorf("%d records: %v", len(got), err)
		}
	})
}

func TestCorruptReplicaOutsideISRIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{SegmentBytes: 500, ScrubBytesPerSecond: 1 << 20, ScrubEvery: time.Minute})
		c.createTopic("t", 1, []int32{1, 2, 3})
		for n := range 30 {
			mustProduce(t, c.leader("t", 0), "t", 0, fmt.Sprint("value ", n))
		}
		c.waitISR("t", 0, 3)
		b, leader := c.brokers[3], c.leader("t", 0)
		b.unreachable.Store(leader.id, struct{}{})
		mustProduce(t, leader, "t", 0, "without it")
		c.waitISR("t", 0, 2)
		flipRandomBit(t, rand.New(rand.NewPCG(1, 1)), b.disk, "data/t-0/00000000000000000000.log")
		time.Sleep(2 * time.Minute)
		b.unreachable.Delete(leader.id)
		c.waitISR("t", 0, 3)
	})
}
