package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// fillSegments writes 40 batches of 5 records into segments of a size.
func fillSegments(t *testing.T, size int64, replicas ...int32) *cluster {
	c := newCluster(t, 3, Config{ScrubBytesPerSecond: 1 << 20, ScrubEvery: time.Minute, SegmentBytes: size})
	c.createTopic("t", 1, replicas)
	for range 40 {
		mustProduce(t, c.leader("t", 0), "t", 0, five...)
	}
	c.waitISR("t", 0, len(replicas))
	time.Sleep(time.Minute) // let the cache of recent batches expire
	return c
}

var five = []string{"a", "b", "c", "d", "e"}

func segmentAt(base int) string { return fmt.Sprintf("data/t-0/%020d.log", base) }

// Corruption in the only replica blocks replication. The failure names the trim command for each
// corrupt batch, after which new replicas catch up.
func TestTrimAdviceSkipsCorruptionInOnlyReplica(t *testing.T) {
	advice := regexp.MustCompile(`barnabas topic trim t:0 --to (\d+)`)
	for name, within := range map[string]int{"offset": 7, "records": 70} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fillSegments(t, 1<<20, 1)
				b := c.brokers[1]
				damaged := []int{3, 20}
				for _, batch := range damaged {
					flip(t, b.disk, segmentAt(0), int64(batch*len(batchOf(t, five...))+within))
				}
				c.reassign("t", 1, 2, 3)
				for _, batch := range damaged {
					time.Sleep(time.Minute)
					failure, to := fmt.Sprint(b.m.DescribeLogs()[0].Failure), 5*(batch+1)
					if m := advice.FindStringSubmatch(failure); m == nil || m[1] != strconv.Itoa(to) {
						t.Errorf("want advice to trim to %d, got: %s", to, failure)
					}
					must(t, b.m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: id.Offset(to)}}, time.Minute)[0].Err)
				}
				eventually(t, "three healthy replicas", func() bool { return b.m.DescribeLogs()[0].Failure == nil && len(c.partitionState("t", 0).ISR) == 3 })
				if got, err := c.leader("t", 0).read("t", 0, 105); err != nil || len(got) != 95 {
					t.Errorf("%d records: %v", len(got), err)
				}
			})
		})
	}
}

// Deleting a corrupt segment clears the failure, so that scrubbing resumes and finds the next.
func TestDeletingCorruptSegmentClearsFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fillSegments(t, 150, 1).brokers[1]
		for _, base := range []int{10, 100} {
			flip(t, b.disk, segmentAt(base), 70)
			eventually(t, "the corruption to be reported", func() bool { return b.m.DescribeLogs()[0].Failure != nil })
			must(t, b.m.DeleteRecords(t.Context(), []DeleteItem{{Topic: "t", Offset: id.Offset(base + 5)}}, time.Minute)[0].Err)
			must(t, b.m.DescribeLogs()[0].Failure)
		}
	})
}

// Recovery does not mistake known corruption for a torn write.
func TestRecordsAfterKnownCorruptionSurviveCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fillSegments(t, 1<<20, 1)
		b := c.brokers[1]
		for range 100 { // only the index can locate batches after a corrupt length
			mustProduce(t, b, "t", 0, five...)
		}
		flip(t, b.disk, segmentAt(0), int64(3*len(batchOf(t, five...))+9))
		time.Sleep(2 * time.Minute)
		mustProduce(t, b, "t", 0, five...)
		b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		b.start()
		if got, err := c.leader("t", 0).read("t", 0, 500); err != nil || len(got) != 205 {
			t.Errorf("%d records: %v", len(got), err)
		}
	})
}

// If the synced end is corrupt too, recovery truncates the active segment and saves the removed bytes.
func TestRecordsAfterCorruptLengthAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := fillSegments(t, 1<<20, 1).brokers[1]
		size := int64(len(batchOf(t, five...)))
		b.crash(rand.New(rand.NewPCG(1, 1)), 0)
		b.emptyJournal()
		flip(t, b.disk, segmentAt(0), 3*size+9)
		flip(t, b.disk, segmentAt(0), 39*size+9)
		b.start()
		<-b.m.Ready()
		if kept, err := b.disk.Stat(fmt.Sprintf("%s.%d.damaged", segmentAt(0), 3*size)); err != nil || kept.Size != 37*size {
			t.Errorf("%d of %d bytes are kept: %v", kept.Size, 37*size, err)
		}
	})
}

// Two replicas are corrupt at different offsets. The third repairs both, even if it is offline at
// first.
func TestTwoCorruptReplicasAreRepaired(t *testing.T) {
	for _, order := range [][3]id.BrokerID{{1, 2, 3}, {2, 1, 3}, {2, 3, 1}} {
		for _, away := range []bool{false, true} {
			t.Run(fmt.Sprint(order, away), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := fillSegments(t, 150, 1, 2, 3)
					early, late, intact := c.brokers[order[0]], c.brokers[order[1]], c.brokers[order[2]]
					want := segmentBytes(t, intact)
					if away {
						intact.stop()
						c.fence(intact.id, true)
					}
					flip(t, early.disk, segmentAt(10), 70)
					flip(t, late.disk, segmentAt(100), 70)
					time.Sleep(time.Minute)
					if away {
						intact.start()
					}
					eventually(t, "both to heal", func() bool {
						synctest.Wait() // so that no segment is removed during the comparison
						return len(c.partitionState("t", 0).ISR) == 3 && bytes.Equal(segmentBytes(t, early), want) && bytes.Equal(segmentBytes(t, late), want)
					})
				})
			})
		}
	}
}

// Every replica has a different corrupt batch. No record is lost.
func TestCorruptReplicasRepairEachOther(t *testing.T) {
	size := len(batchOf(t, five...))
	for name, within := range map[string]int{"offset": 7, "length": 11, "checksum": 18, "count": 26, "records": 70} {
		for _, batches := range [][]int{{3, 19}, {0, 39}, {19, 3}, {3, 4, 30}} {
			t.Run(fmt.Sprint(name, batches), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := fillSegments(t, int64(10*size), []int32{1, 2, 3}[:len(batches)]...)
					want := segmentBytes(t, c.brokers[1])
					for i, batch := range batches {
						flip(t, c.brokers[id.BrokerID(i+1)].disk, segmentAt(batch/10*50), int64(batch%10*size+within))
					}
					time.Sleep(3 * time.Minute)
					c.waitISR("t", 0, len(batches))
					for _, b := range c.partitionState("t", 0).ISR {
						if !bytes.Equal(segmentBytes(t, c.brokers[b]), want) {
							t.Errorf("the log of broker %d differs from the original", b)
						}
					}
				})
			})
		}
	}
}

// A lost segment cannot be patched, so a corrupt follower must not truncate the only copy.
func TestCorruptFollowerKeepsSegmentThatLeaderLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fillSegments(t, 150, 1, 2)
		leader, follower := c.brokers[1], c.brokers[2]
		follower.stop()
		c.fence(2, true)
		leader.stop()
		must(t, leader.disk.Remove(segmentAt(100)))
		want := segmentBytes(t, follower)
		must(t, follower.disk.Remove(segmentAt(10)))
		leader.start()
		follower.start()
		time.Sleep(3 * time.Minute)
		synctest.Wait()
		for _, b := range []*broker{leader, follower} {
			if bytes.Contains(segmentBytes(t, b), want[len(want)/2:]) {
				return
			}
		}
		t.Error("the only copy of offsets 100 to 104 is gone")
	})
}

func TestCorruptFollowerTruncatesOnlyWhatItsLeaderHasVerified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fillSegments(t, 150, 1, 2)
		c.brokers[1].refusesChecks.Store(true)
		flip(t, c.brokers[2].disk, segmentAt(10), 70)
		corrupt := segmentBytes(t, c.brokers[2])
		eventually(t, "the follower to ask again", func() bool { return c.brokers[1].refusedChecks.Load() > 1 })
		synctest.Wait()
		if !bytes.Equal(segmentBytes(t, c.brokers[2]), corrupt) {
			t.Fatal("the follower has changed its log, though its leader has verified nothing")
		}
		c.brokers[1].refusesChecks.Store(false)
		eventually(t, "the follower to heal", func() bool {
			synctest.Wait()
			return bytes.Equal(segmentBytes(t, c.brokers[1]), segmentBytes(t, c.brokers[2]))
		})
	})
}
