package partition

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

var repairs = flag.Uint64("repairs", 12, "number of seeds for TestRepairsLoseNothing")

// storedBatch is a batch and its file position, which is the same on all replicas.
type storedBatch struct {
	record.Batch
	file string
	at   int
}

func storedBatches(t *testing.T, b *broker) (all []storedBatch) {
	b.writeCachedRecords()
	names, err := b.disk.ReadDir("data/t-0")
	must(t, err)
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		s := storedBatch{file: "data/t-0/" + name}
		rest, err := vfs.ReadFile(b.disk, s.file)
		for must(t, err); len(rest) > 0; s.at += len(s.Batch) {
			s.Batch, rest, err = record.Next(rest)
			must(t, err)
			all = append(all, s)
		}
	}
	return all
}

// Each replica has corrupt batches that are intact elsewhere. No batch is lost under random reads,
// crashes and elections.
func TestRepairsLoseNothing(t *testing.T) {
	for seed := range *repairs {
		kind := []string{"plain", "transactions", "compacted"}[seed%3]
		t.Run(fmt.Sprint(kind, seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRepairs(t, kind, rand.New(rand.NewPCG(seed, 1))) })
		})
	}
}

func fillForRepairs(t *testing.T, c *cluster, kind string, rng *rand.Rand) {
	b, w := c.leader("t", 0), c.writer("w")
	for i := range 40 {
		if kind == "transactions" && i%2 == 0 {
			w.add("t", 0)
			must(t, w.write(b, "t", 0, five...))
			w.end(rng.IntN(2) == 0)
			eventually(t, "the marker", w.completed)
		} else {
			must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, fmt.Sprint(rng.IntN(40)), "v")).Err)
		}
	}
	time.Sleep(2 * time.Second)
	if kind == "compacted" {
		c.setConfig("t", "cleanup.policy", "compact")
	}
	time.Sleep(20 * time.Second)
	c.setConfig("t", "cleanup.policy", "delete") // stop further rewrites
	synctest.Wait()
}

func testRepairs(t *testing.T, kind string, rng *rand.Rand) {
	n := 2 + rng.IntN(2)
	c := newCluster(t, n, Config{ScrubBytesPerSecond: 1 << 20, ScrubEvery: 10 * time.Second, SegmentBytes: 1000, IndexIntervalBytes: 1 << rng.IntN(12),
		MinISR: 1 + rng.IntN(n-1)})
	c.latency, c.logsChanges = 20*time.Millisecond, true
	c.createTopic("t", 1, []int32{1, 2, 3}[:n])
	fillForRepairs(t, c, kind, rng)
	batches, want := storedBatches(t, c.brokers[1]), segmentBytes(t, c.brokers[1])
	positions, headers := []int{18, 65}, rng.IntN(2) == 0 // checksum, records
	if headers {
		positions = append(positions, 1, 7, 11, 26) // offset, length, count
	}
	for i, k := range rng.Perm(len(batches))[:2*n] {
		b, s := c.brokers[id.BrokerID(i%n+1)], batches[k]
		within := min(positions[rng.IntN(len(positions))], len(s.Batch)-1)
		if moved := s.BaseOffset() ^ 4; within == 7 && kind == "compacted" && (k == 0 || moved > batches[k-1].LastOffset()) && k+1 < len(batches) && moved < batches[k+1].BaseOffset() {
			continue // a shift into a gap is undetectable
		}
		t.Logf("broker %d: byte %d of offset %d in %s", b.id, within, s.BaseOffset(), s.file)
		b.writeCachedRecords()
		flip(t, b.disk, s.file, int64(s.at+within))
		f, err := b.disk.OpenRW(s.file)
		must(t, err)
		must(t, f.Sync())
		must(t, f.Close())
	}
	injectRandomFaults(t, c, batches, rng)
	var all []byte
	for range 90 {
		time.Sleep(time.Second)
		synctest.Wait()
		all = nil
		for _, b := range c.brokers {
			all = append(all, segmentBytes(t, b)...)
		}
		if len(c.partitionState("t", 0).ISR) == n && bytes.Equal(all, bytes.Repeat(want, n)) {
			return
		}
	}
	inLogs := len(all)
	for _, b := range c.brokers {
		all = append(all, bytesOfFiles(t, b, ".damaged")...) // saved by crash recovery
	}
	for _, s := range batches {
		if !bytes.Contains(all, s.Batch) {
			t.Fatalf("no replica has offset %d any more", s.BaseOffset())
		}
	}
	if isr := c.partitionState("t", 0).ISR; !headers || len(isr) == n && len(all) == inLogs { // a corrupt header may hide intact batches after it
		t.Errorf("not healed: ISR %v of %d", isr, n)
	}
}

// injectRandomFaults runs random reads, crashes and elections, then starts all brokers.
func injectRandomFaults(t *testing.T, c *cluster, batches []storedBatch, rng *rand.Rand) {
	for range 40 {
		b := c.brokers[id.BrokerID(1+rng.IntN(len(c.brokers)))]
		switch step := rng.IntN(20); {
		case !b.up.Load():
			b.start()
		case step == 0:
			t.Logf("broker %d is killed", b.id)
			b.keepsISR = true
			b.crash(rng, 0)
			c.fence(b.id, true)
		case step < 3:
			c.elect("t", 0, b.id)
		default:
			b.fetch("t", 0, batches[rng.IntN(len(batches))].BaseOffset())
		}
		time.Sleep(time.Duration(rng.IntN(1<<rng.IntN(12))) * time.Millisecond)
	}
	for _, b := range c.brokers {
		if !b.up.Load() {
			b.start()
		}
	}
}

// A read finds the later of two corrupt batches. Truncation would start at the earlier one, and the
// next leader is corrupt in between.
func TestRepairChecksForEarlierCorruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fillSegments(t, 1<<20, 1, 2)
		want, size := segmentBytes(t, c.brokers[1]), len(batchOf(t, five...))
		time.Sleep(10 * time.Second) // between two passes of the scrub
		for batch, b := range map[int]id.BrokerID{3: 1, 6: 2, 9: 1} {
			flip(t, c.brokers[b].disk, segmentAt(0), int64(batch*size+70))
		}
		c.brokers[1].fetch("t", 0, 45)
		eventually(t, "both to heal", func() bool {
			synctest.Wait()
			return bytes.Equal(segmentBytes(t, c.brokers[1]), want) && bytes.Equal(segmentBytes(t, c.brokers[2]), want)
		})
	})
}

// A follower awaiting repair keeps the records after the corruption, as a leader does.
func TestCorruptFollowerKeepsRecordsAcrossCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fillSegments(t, 1<<20, 1, 2).brokers[2]
		b.unreachable.Store(id.BrokerID(1), struct{}{})
		flip(t, b.disk, segmentAt(0), int64(3*len(batchOf(t, five...))+9))
		time.Sleep(2 * time.Minute)
		want := len(segmentBytes(t, b))
		b.crash(rand.New(rand.NewPCG(1, 1)), 1)
		b.start()
		if got := len(segmentBytes(t, b)); got != want {
			t.Errorf("%d of %d bytes are left", got, want)
		}
	})
}

func TestCorruptCommitMarkerDoesNotAbortTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, Config{})
		c.createTopic("t", 1, []int32{1, 2})
		b, w := c.leader("t", 0), c.writer("w")
		w.add("t", 0)
		must(t, w.write(b, "t", 0, five...))
		w.end(true)
		time.Sleep(5 * time.Second)
		c.brokers[2].stop()
		c.fence(2, true)
		b.keepsISR = true
		b.crash(rand.New(rand.NewPCG(1, 1)), 1)
		b.emptyJournal()
		marker := storedBatches(t, b)[1]
		flip(t, b.disk, marker.file, int64(marker.at+65))
		b.start()
		time.Sleep(5 * time.Second)
		if got := b.committed("t", 0); strings.HasSuffix(got, "without 1") {
			t.Errorf("readers get %s", got)
		}
		c.brokers[2].start()
		eventually(t, "the transaction to be read", func() bool { return c.leader("t", 0).committed("t", 0) == "up to 6 without 0" })
	})
}
