package partition

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

const (
	firstSegment = "data/t-0/00000000000000000000.log"
	// segmentRecords fill several blocks of a position map. A start reads the first and the last, which then
	// stay in a cache of the process, so the tests read in the middle.
	segmentRecords = 4 * blockRecords
	middle         = segmentRecords / 2
)

// onEachKindOfSegment runs a test on a cluster whose records are in an ordinary segment, and in a linked one.
func onEachKindOfSegment(t *testing.T, replicas int, cfg Config, test func(*testing.T, *cluster)) {
	for _, linked := range []bool{false, true} {
		t.Run(fmt.Sprintf("%d replicas, linked=%t", replicas, linked), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newBlockCluster(t, replicas, cfg)
				c.write(segmentRecords - blockRecords)
				time.Sleep(5 * time.Second)
				for _, b := range c.brokers {
					b.writeCachedRecords()
				}
				if linked {
					c.linkSegments(t)
				}
				test(t, c)
			})
		})
	}
}

// linkSegments restarts all brokers with their records in a segment of format v1, as after a migration.
func (c *cluster) linkSegments(t *testing.T) {
	for _, b := range c.brokers {
		b.keepsISR = true
		b.stop()
		b.importAsLinked(t, storedBatches(t, b))
	}
	for _, b := range c.brokers {
		b.start()
	}
	time.Sleep(5 * time.Second)
	c.waitISR("t", 0, len(c.brokers))
	if c.leader("t", 0).id != 1 {
		c.elect("t", 0, 1)
	}
	time.Sleep(5 * time.Second)
}

func (b *broker) importAsLinked(t *testing.T, batches []storedBatch) {
	const dir = "data/t-0"
	codecs := record.NewCodecs(0)
	var stored []byte
	ends := []int64{0}
	for _, batch := range batches {
		down, err := codecs.DownConvert(nil, batch.Batch, record.DownRules{Magic: 1, MaxBytes: math.MaxInt32})
		must(t, err)
		stored = append(stored, down.Set...)
		ends = append(ends, int64(len(stored)))
	}
	names, err := b.disk.ReadDir(dir)
	must(t, err)
	for _, name := range names {
		if name != "partition.metadata" {
			must(t, b.disk.Remove(dir+"/"+name))
		}
	}
	must(t, vfs.WriteFileAtomic(b.disk, firstSegment, stored))
	must(t, vfs.WriteFileAtomic(b.disk, fmt.Sprintf("%s/%020d.log", dir, len(batches)), nil))

	linked, err := log.BeginImport(b.disk, dir, 0, nil)
	must(t, err)
	for i := range batches {
		converted, err := codecs.UpConvert(nil, stored[ends[i]:ends[i+1]], 0)
		must(t, err)
		linked.AddMapped(converted, ends[i], ends[i+1], int64(len(stored)))
	}
	sealed, err := linked.Close()
	must(t, err)
	empty, err := log.BeginImport(b.disk, dir, id.Offset(len(batches)), nil)
	must(t, err)
	active, err := empty.Close()
	must(t, err)
	closing := log.CloseAll(b.disk, "data")
	_, err = closing.CompleteImport(dir, log.ImportedLog{Segments: []log.ImportedSegment{sealed, active}})
	must(t, errors.Join(err, closing.End()))
}

// setMiddleUnreadable changes the block in the middle of the first segment.
func (b *broker) setMiddleUnreadable(unreadable bool) {
	must(b.c.t, b.disk.SetUnreadable(firstSegment, b.middlePosition(), unreadable))
}

func (b *broker) middlePosition() int64 {
	stored, err := vfs.ReadFile(vfs.ZeroUnreadableIn(b.disk), firstSegment)
	must(b.c.t, err)
	return int64(len(stored) / 2)
}

func (b *broker) overwriteMiddle() {
	f, err := b.disk.OpenRW(firstSegment)
	must(b.c.t, err)
	_, err = f.WriteAt(bytes.Repeat([]byte{0xfe}, 100), b.middlePosition())
	must(b.c.t, errors.Join(err, f.Close()))
}

// failReads makes the reads of files whose name has a suffix fail for a while, and counts them.
func (b *broker) failReads(suffix string, d time.Duration) *atomic.Int64 {
	failed := new(atomic.Int64)
	until := time.Now().Add(d)
	fault := func(op vfs.Op) error {
		if op.Kind == vfs.OpReadAt && strings.HasSuffix(op.Name, suffix) && time.Now().Before(until) {
			failed.Add(1)
			return syscall.EIO
		}
		return nil
	}
	b.fault.Store(&fault)
	return failed
}

// staysUntouched fails if a broker reports a problem, or the partition changes its leader or ISR, within some time.
func (b *broker) staysUntouched(t *testing.T, d time.Duration) {
	t.Helper()
	before := b.c.partitionState("t", 0)
	for range d / (100 * time.Millisecond) {
		now := b.c.partitionState("t", 0)
		if !b.m.Sound() || now.LeaderEpoch != before.LeaderEpoch || len(now.ISR) != len(before.ISR) {
			t.Fatalf("leader epoch %d, ISR %v; problem: %s", now.LeaderEpoch, now.ISR, b.problem())
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (b *broker) mustServeAll(t *testing.T, want int) {
	t.Helper()
	got, err := b.read("t", 0, 0)
	if len(got) != want {
		t.Errorf("%d of %d records: %v", len(got), want, err)
	}
}

func TestPassingReadErrorOfALeaderIsNoCorruption(t *testing.T) {
	reads := map[string]func(*broker) error{
		"fetch": func(b *broker) error { return b.fetch("t", 0, middle).Err },
		"old fetch": func(b *broker) error {
			item := FetchItem{Topic: "t", Offset: middle, LeaderEpoch: -1, MaxBytes: 1 << 20}
			return b.m.Fetch(b.c.t.Context(), &FetchRequest{Version: 0, Items: []FetchItem{item}})[0].Err
		},
	}
	for name, read := range reads {
		for _, files := range []string{".log", ""} {
			for _, replicas := range []int{1, 3} {
				t.Run(name+" of *"+files, func(t *testing.T) {
					onEachKindOfSegment(t, replicas, Config{}, func(t *testing.T, c *cluster) {
						b := c.brokers[1]
						b.failReads(files, 9*time.Second)
						err := read(b)
						if !errors.Is(err, ErrStorage) {
							t.Fatalf("the read returned %v", err)
						}
						b.staysUntouched(t, time.Minute)
						must(t, read(b))
						b.mustServeAll(t, segmentRecords)
					})
				})
			}
		}
	}
}

// The scrub must also go on where the error has stopped it, or it would not find the corruption behind.
func TestScrubWaitsForAReadErrorToPass(t *testing.T) {
	cfg := Config{ScrubBytesPerSecond: 1 << 20, ScrubEvery: time.Hour}
	onEachKindOfSegment(t, 3, cfg, func(t *testing.T, c *cluster) {
		b := c.brokers[2]
		var reads atomic.Int64
		var failing time.Time
		fault := func(op vfs.Op) error {
			if op.Kind != vfs.OpReadAt || op.Name != firstSegment {
				return nil
			}
			if reads.Add(1) == 1 {
				failing = time.Now()
			}
			if time.Since(failing) < 3*time.Second {
				return syscall.EIO
			}
			return nil
		}
		b.fault.Store(&fault)
		b.staysUntouched(t, 61*time.Minute)
		if reads.Load() == 0 {
			t.Fatal("the scrub read nothing")
		}

		// The next pass meets the same error, and then wrong bytes.
		b.overwriteMiddle()
		reads.Store(0)
		for reads.Load() == 0 {
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		c.waitISR("t", 0, 3)
		c.elect("t", 0, b.id)
		c.leader("t", 0).mustServeAll(t, segmentRecords)
	})
}

func TestPassingReadErrorAtAnAppendTruncatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBlockCluster(t, 3, Config{})
		b := c.brokers[2]
		last := storedBatches(t, b)[blockRecords-1]
		b.setUnreadable(last, true)
		var truncated atomic.Bool
		watch := func(op vfs.Op) error {
			if op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, ".log") {
				truncated.Store(true)
			}
			return nil
		}
		b.fault.Store(&watch)
		time.AfterFunc(3*time.Second, func() { b.setUnreadable(last, false) })
		c.write(1)
		for range 600 {
			if !b.m.Sound() || truncated.Load() {
				t.Fatalf("truncated: %t; problem: %s", truncated.Load(), b.problem())
			}
			time.Sleep(100 * time.Millisecond)
		}
		b.awaitRepair(t)
	})
}

func TestLastingReadErrorBecomesCorruptionAfterThePause(t *testing.T) {
	onEachKindOfSegment(t, 3, Config{}, func(t *testing.T, c *cluster) {
		b := c.brokers[1]
		b.setMiddleUnreadable(true)
		b.fetch("t", 0, middle) // no client asks again
		b.staysUntouched(t, 9*time.Second)
		time.Sleep(2 * time.Second)
		next := c.leader("t", 0)
		if next == b {
			t.Fatal("the leader has not resigned")
		}
		next.mustServeAll(t, segmentRecords)
		time.Sleep(3 * time.Minute)
		c.waitISR("t", 0, 3)
		c.elect("t", 0, 1)
		c.leader("t", 0).mustServeAll(t, segmentRecords)
	})
}

func TestReportOfTheOnlyCopyEndsWhenALongReadErrorPasses(t *testing.T) {
	onEachKindOfSegment(t, 1, Config{}, func(t *testing.T, c *cluster) {
		b := c.brokers[1]
		b.setMiddleUnreadable(true)
		b.fetch("t", 0, middle)
		time.Sleep(time.Minute)
		if b.m.Sound() {
			t.Fatal("the block is not reported")
		}
		b.setMiddleUnreadable(false)
		time.Sleep(2 * time.Minute)
		b.staysUntouched(t, time.Second)
		b.mustServeAll(t, segmentRecords)
	})
}

func TestWrongBytesAreCorruptionAtOnce(t *testing.T) {
	onEachKindOfSegment(t, 1, Config{}, func(t *testing.T, c *cluster) {
		b := c.brokers[1]
		b.overwriteMiddle()
		_, err := b.read("t", 0, 0)
		if err == nil || b.m.Sound() {
			t.Error("the corruption is not reported")
		}
	})
}

func TestRepairDoesNotWaitForASecondRead(t *testing.T) {
	onEachKindOfSegment(t, 1, Config{}, func(t *testing.T, c *cluster) {
		b := c.brokers[1]
		b.setMiddleUnreadable(true)
		b.fetch("t", 0, middle)
		dropped := b.dropCorrupt(t)
		if len(dropped) != 1 {
			t.Fatalf("dropped %v", dropped)
		}
		b.mustServeAll(t, segmentRecords-int(dropped[0].Last-dropped[0].First+1))
		b.staysUntouched(t, time.Minute)
	})
}

// hammer sends a thousand requests a second, and fails unless few of them reach a disk whose reads all fail.
func (b *broker) hammer(t *testing.T, suffix string, request func(n int) error) {
	const requests = 5000
	failed := b.failReads(suffix, time.Hour)
	err := request(0)
	perRequest := failed.Load()
	if !errors.Is(err, ErrStorage) || perRequest > 200 {
		t.Fatalf("the first request caused %d failed reads: %v", perRequest, err)
	}
	for n := range requests {
		_ = request(n)
		if failed.Load() > perRequest*requests/50 {
			t.Fatalf("%d requests caused %d failed reads, and the first one %d", n, failed.Load(), perRequest)
		}
		time.Sleep(time.Millisecond)
	}
}

func TestFetchesCannotHammerAnUnreadableBlock(t *testing.T) {
	for _, offsets := range []int{1, 16} {
		for _, files := range []string{".log", ""} { // the latter includes position maps
			t.Run(fmt.Sprintf("%d offsets of *%s", offsets, files), func(t *testing.T) {
				onEachKindOfSegment(t, 1, Config{}, func(t *testing.T, c *cluster) {
					b := c.brokers[1]
					b.hammer(t, files, func(n int) error { return b.fetch("t", 0, id.Offset(middle+n%offsets)).Err })
				})
			})
		}
	}
}

func TestLookupsByTimeCannotHammerAnUnreadableBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBlockCluster(t, 1, Config{}).brokers[1]
		b.hammer(t, ".log", func(n int) error {
			_, err := b.m.ListOffset("t", 0, int64(n%16), -1, ReadUncommitted)
			return err
		})
	})
}

func TestConsumersThatAreStuckAtBadBlocksDoNotStopOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBlockCluster(t, 1, Config{}).brokers[1]
		stored := storedBatches(t, b)
		b.setUnreadable(stored[20], true)
		b.setUnreadable(stored[150], true)
		for range 200 {
			time.Sleep(100 * time.Millisecond)
			b.fetch("t", 0, 20)
			b.fetch("t", 0, 150)
		}
		for offset := range id.Offset(20) {
			b.fetch("t", 0, offset)
		}
		must(t, b.fetch("t", 0, 90).Err)
	})
}

func TestFetchOfAnUnreadableBlockWaitsLikeAnEmptyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBlockCluster(t, 1, Config{}).brokers[1]
		fetch := func(maxWait time.Duration) (FetchResult, time.Duration) {
			began := time.Now()
			item := FetchItem{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}
			req := &FetchRequest{Version: 12, MinBytes: 1, MaxWait: maxWait, Items: []FetchItem{item}}
			return b.m.Fetch(t.Context(), req)[0], time.Since(began)
		}
		b.failReads(firstSegment, 2*time.Second)
		res, took := fetch(500 * time.Millisecond)
		if !errors.Is(res.Err, ErrStorage) || took < 500*time.Millisecond {
			t.Errorf("after %v: %v", took, res.Err)
		}
		res, took = fetch(time.Minute)
		if len(res.Records) == 0 || took > 3*time.Second {
			t.Errorf("after %v, when the error has passed: %v", took, res.Err)
		}
	})
}

// Writes wait for an in-sync follower, and a successor would lack all that acks=1 has acknowledged meanwhile.
func TestOnlyAnElectableFollowersFailedReadCountsAtOnce(t *testing.T) {
	for _, electable := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newBlockCluster(t, 3, Config{})
			leader := c.brokers[1]
			c.brokers[3].unreachable.Store(leader.id, true)
			for range blockRecords {
				must(t, leader.produce("t", 0, 1, time.Second, batchOf(t, "v")).Err)
			}
			time.Sleep(6 * time.Second) // until the leader has no records in memory
			leader.writeCachedRecords()
			if !electable {
				time.Sleep(time.Minute)
				c.waitISR("t", 0, 2)
			}
			failed := leader.failReads(firstSegment, 8*time.Second)
			c.brokers[3].unreachable.Delete(leader.id)
			time.Sleep(time.Second)
			first := failed.Load()
			resigned := c.partitionState("t", 0).Leader != leader.id
			if first == 0 || resigned != electable {
				t.Fatalf("electable: %t; %d failed reads; the leader has resigned: %t", electable, first, resigned)
			}
			if electable {
				return
			}
			time.Sleep(5 * time.Second)
			if failed.Load() > 7*first {
				t.Errorf("%d failed reads in the first second, and %d in six", first, failed.Load())
			}
			time.Sleep(time.Minute)
			c.waitISR("t", 0, 3)
			leader.staysUntouched(t, time.Second)
		})
	}
}
