package failover

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Across a leader failure, each replica stays below retention.bytes plus two segments plus recent
// writes. A consumer that keeps up misses no record.
func TestRetentionKeepsItsBounds(t *testing.T) {
	if fixture.Long() { // too much for in-memory disks
		retentionKeepsBounds(t, 100e6, 10e6, 2e9, 1e9)
		return
	}
	harness.Run(t, func(t *testing.T) { retentionKeepsBounds(t, 4<<20, 1<<20, 36<<20, 2<<20) })
}

// retentionKeepsBounds writes total bytes, at pace bytes a second.
func retentionKeepsBounds(t *testing.T, retention, segment, total, pace int64) {
	const lately = 2 * time.Second // the check interval plus the deletion delay
	c := harness.Start(t, harness.Options{Nodes: 3, Properties: map[string]string{"log.retention.check.interval.ms": "1000", "log.segment.delete.delay.ms": "1000"}})
	text := func(n int64) *string { s := fmt.Sprint(n); return &s }
	harness.CreateTopic(t, c.Brokers(), "t", 1, 3, map[string]*string{"retention.bytes": text(retention), "segment.bytes": text(segment)})
	began := time.Now()

	// written is how much had been acknowledged at a time; both only grow.
	type written struct {
		at    time.Duration
		bytes int64
	}
	var mu sync.Mutex
	var acked []written
	since := func(d time.Duration) int64 {
		mu.Lock()
		defer mu.Unlock()
		if len(acked) == 0 {
			return 0
		}
		last, from := acked[len(acked)-1], int64(0)
		for _, w := range acked {
			if w.at > last.at-d { // while nothing is written, nothing is deleted at a dead node
				break
			}
			from = w.bytes
		}
		return last.bytes - from
	}
	watching, stop := context.WithCancel(t.Context())
	var watch sync.WaitGroup
	defer watch.Wait()
	defer stop()
	most := make([]int64, len(c.Nodes))
	for i, n := range c.Nodes {
		watch.Go(func() {
			for watching.Err() == nil {
				size := sizeOfLog(n.FS(), filepath.Join(n.Property("log.dirs"), "partitions", "t-0"))
				most[i] = max(most[i], size)
				if bound := retention + 2*segment + since(lately); size > bound {
					t.Errorf("after %v the replica of node %d has %d bytes, allowed are %d", time.Since(began), n.ID, size, bound)
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}

	const size = 10_000
	writer := harness.Client(t, c.Brokers(), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	reader := harness.Client(t, c.Brokers(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}}))
	leader, killed, next := c.Node(int(harness.Leaders(t, c.Brokers(), "t")[0])), false, int64(0)
	for sent := int64(0); sent < total; {
		if !killed && sent > total/3 {
			leader.Kill()
			killed = true
		}
		if killed && !leader.Alive() && sent > 2*total/3 {
			leader.Start()
		}
		var records []*kgo.Record
		for range 100 {
			records = append(records, &kgo.Record{Value: make([]byte, size)})
		}
		if err := writer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		sent += int64(len(records) * size)
		mu.Lock()
		acked = append(acked, written{time.Since(began), sent})
		mu.Unlock()
		for end := records[len(records)-1].Offset + 1; next < end; {
			fetches := reader.PollFetches(t.Context())
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				if r.Offset != next {
					t.Errorf("read %d after %d", r.Offset, next-1)
				}
				next = r.Offset + 1
			})
		}
		time.Sleep(time.Duration(sent)*time.Second/time.Duration(pace) - time.Since(began))
	}
	stop()
	watch.Wait()
	t.Logf("%d bytes within %v; the largest that each replica was: %d", total, time.Since(began), most)
	if slices.Min(most) < retention {
		t.Error("a replica never reached retention.bytes")
	}
}

// sizeOfLog is how many bytes the segments of a replica have.
func sizeOfLog(files vfs.FS, dir string) (bytes int64) {
	names, _ := files.ReadDir(dir) // the replica may not exist yet
	for _, name := range names {
		if info, err := files.Stat(filepath.Join(dir, name)); err == nil && strings.Contains(name, ".log") {
			bytes += info.Size
		}
	}
	return bytes
}
