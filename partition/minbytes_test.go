package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// countingMemory sums the buffers that a fetch reads into.
type countingMemory struct {
	unlimitedMemory
	bytes int
}

func (m *countingMemory) Buffer(n int) []byte {
	m.bytes += n
	return make([]byte, n)
}

// A fetch that waits for MinBytes does not reread its records at each append, and responds with the
// append that reaches MinBytes or a size limit.
func TestWaitingFetchReadsRecordsAtMostTwice(t *testing.T) {
	for _, limits := range []struct{ minBytes, partition, response int }{{50_000, 1 << 20, 1 << 20}, {1 << 20, 50_000, 1 << 20}, {1 << 20, 1 << 20, 50_000}} {
		for _, version := range []int16{0, 3, 12} {
			if version == 0 && limits.response < 1<<20 { // it has no such limit
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, Config{})
				c.createTopic("t", 1, []int32{1})
				b, buffers, done := c.leader("t", 0), &countingMemory{}, make(chan []FetchResult, 1)
				go func() {
					done <- b.m.Fetch(t.Context(), &FetchRequest{Version: version, MinBytes: limits.minBytes, MaxWait: time.Minute, MaxBytes: limits.response,
						Memory: buffers, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: limits.partition}}})
				}()
				appends := 0
				for ; len(done) == 0 && appends < 60; appends++ {
					mustProduce(t, b, "t", 0, strings.Repeat("x", 1000))
					synctest.Wait()
				}
				if size := len((<-done)[0].Records); size < 47_000 || appends > 50 || buffers.bytes > 2*52_000 {
					t.Errorf("v%d, %+v: read %d bytes to return %d after %d appends", version, limits, buffers.bytes, size, appends)
				}
			})
		}
	}
}

// A response holds records of only one segment per partition. As in Kafka, a roll therefore ends the
// wait, or the records of the new segment would wait through two fetches.
func TestRollEndsTheWaitForMinBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		c.setConfig("t", "segment.bytes", "2500")
		b, done := c.leader("t", 0), make(chan []FetchResult, 1)
		go func() {
			done <- b.m.Fetch(t.Context(), &FetchRequest{Version: 12, MinBytes: 1 << 20, MaxWait: time.Minute, MaxBytes: 1 << 20,
				Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: 1 << 20}}})
		}()
		for appends := 1; appends <= 3; appends++ {
			time.Sleep(time.Second)
			mustProduce(t, b, "t", 0, strings.Repeat("x", 1000))
			synctest.Wait()
			if responded, rolled := len(done) > 0, appends == 3; responded != rolled {
				t.Errorf("after %d appends, responded is %v", appends, responded)
			}
		}
		<-done
	})
}
