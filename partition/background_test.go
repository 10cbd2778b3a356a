package partition

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// These tests run in virtual time, in which only the simulated disk operations take any.

// longestProduce writes to partition 0 for a while, and returns the highest latency.
func longestProduce(t *testing.T, b *broker, topic string, length time.Duration) (longest time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		began := time.Now()
		must(t, b.produce(topic, 0, -1, time.Minute, keyValue(t, "k", "v")).Err)
		longest = max(longest, time.Since(began))
	}
	return longest
}

// A follower deletes between two fetches, so its deletions delay every partition of that leader.
func TestRetentionDoesNotDelayReplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, unlinkTime = 20, 200 * time.Millisecond
		c := newCluster(t, 2, Config{RetentionCheck: 2 * time.Second})
		assignments := make([][]int32, partitions)
		for p := range assignments {
			assignments[p] = []int32{1, 2}
		}
		c.createTopic("t", 1, assignments...)
		c.createTopic("live", 2, []int32{1, 2})
		c.setConfig("t", "segment.bytes", "1000")
		time.Sleep(time.Second)
		for p := range int32(2 * partitions) {
			must(t, c.leader("t", p/2).produce("t", p/2, -1, time.Minute, batchAt(t, time.Now(), 800)).Err)
		}
		time.Sleep(time.Second)
		follower := c.brokers[2]
		var unlinked atomic.Int32
		var lastDeletion atomic.Int64
		slow := func(op vfs.Op) error {
			_, missing := follower.disk.Stat(op.Name)
			switch now := time.Now().UnixMilli(); {
			case op.Kind == vfs.OpRename && strings.Contains(op.Name, "barnabas.checkpoint"):
				if gap := now - lastDeletion.Swap(now); gap < 10 {
					t.Errorf("two deletions were %d ms apart", gap)
				}
			case op.Kind == vfs.OpRemove && missing == nil && strings.HasSuffix(op.Name, ".log"):
				t.Errorf("%s was unlinked with the log locked", op.Name) // a sleep under that lock would stop virtual time
			case op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, ".log.deleted"):
				time.Sleep(unlinkTime)
				unlinked.Add(1)
			}
			return nil
		}
		follower.fault.Store(&slow)
		c.setConfig("t", "retention.bytes", "500")
		if longest := longestProduce(t, c.leader("live", 0), "live", 4*time.Second); longest > 0 {
			t.Errorf("a record of another topic waited %v", longest)
		}
		if unlinked.Load() != partitions {
			t.Errorf("%d of %d segments were removed", unlinked.Load(), partitions)
		}
	})
}

func TestCompactionLeavesRoomForProducers(t *testing.T) {
	for name, test := range map[string]struct {
		limit            float64
		producer, yields bool
	}{
		"alone":                  {},
		"beside a producer":      {producer: true, yields: true},
		"with a configured rate": {producer: true, limit: 1e12},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const batches, writeTime = 24, time.Millisecond
				c := newCluster(t, 1, Config{Cleaner: Cleaner{Every: time.Second, BytesPerSecond: test.limit}})
				c.createTopic("t", 1, []int32{1})
				c.createTopic("live", 2, []int32{1})
				c.setConfig("t", "segment.bytes", "6100000")
				b := c.leader("t", 0)
				b.awaitConfig("t", func(c *replica.TopicConfig) bool { return c.Log.SegmentBytes == 6100000 })
				for i := range batches + 1 {
					must(t, b.produce("t", 0, -1, time.Minute, keyValue(t, fmt.Sprint(i), strings.Repeat("v", 250_000))).Err)
				}
				longestProduce(t, c.leader("live", 0), "live", 100*time.Millisecond) // starts the journal
				var mu sync.Mutex
				var writes []time.Time
				unsynced, mostUnsynced := 0, 0
				slow := func(op vfs.Op) error {
					if op.Kind == vfs.OpSync && strings.Contains(op.Name, "journal") {
						time.Sleep(20 * time.Millisecond)
					}
					if !strings.HasSuffix(op.Name, ".log.tmp") || op.Kind != vfs.OpWriteAt && op.Kind != vfs.OpSync {
						return nil
					}
					time.Sleep(writeTime)
					mu.Lock()
					defer mu.Unlock()
					if op.Kind == vfs.OpSync {
						mostUnsynced, unsynced = max(mostUnsynced, unsynced), 0
					} else {
						writes, unsynced = append(writes, time.Now()), unsynced+op.Len
					}
					return nil
				}
				b.fault.Store(&slow)
				c.setConfig("t", "cleanup.policy", "compact")
				if test.producer {
					longestProduce(t, b, "live", 3*time.Second)
				}
				time.Sleep(3 * time.Second)
				b.fault.Store(nil)
				mu.Lock()
				defer mu.Unlock()
				if len(writes) != batches || mostUnsynced > 3<<20 {
					t.Fatalf("%d batches were rewritten, and %d bytes synced at once", len(writes), mostUnsynced)
				}
				took := writes[batches-1].Sub(writes[0])
				if yielded := took > 2*batches*writeTime; yielded != test.yields || took > 4*batches*writeTime {
					t.Errorf("%d writes of %v took %v", batches, writeTime, took)
				}
			})
		})
	}
}
