package partition

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestOnlyAConsumerThatKeepsUpGetsTheProducersStream(t *testing.T) {
	log.SetMemoryLimit(1 << 40) // the logs of earlier tests may still fill the cache's pool
	defer log.SetMemoryLimit(0)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		b := c.leader("t", 0)
		var streams [][]byte // by offset
		produce := func() {
			stream := messageset.Gzip(messageset.Message(0, 1, 0, fmt.Appendf(nil, "%0500d", len(streams))))
			streams = append(streams, stream)
			item := AppendItem{Topic: "t", Version: 2, Records: messageset.Message(0, 1, int8(record.Gzip), stream)}
			must(t, b.m.Append(t.Context(), []AppendItem{item}, -1, time.Minute)[0].Err)
		}
		expect := func(what string, version int16, from id.Offset, wantsStream bool) {
			t.Helper()
			req := &FetchRequest{Version: version, Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, Offset: from, MaxBytes: 1 << 20}}}
			res := b.m.Fetch(t.Context(), req)[0]
			must(t, res.Err)
			must(t, record.NewCodecs(0).MessageSet(res.Records, func(r *record.Record) error {
				if r.Offset == from && string(r.Value) != fmt.Sprintf("%0500d", from) {
					t.Errorf("%s: offset %d has %q", what, from, r.Value)
				}
				return nil
			}))
			first, _, err := record.Peek(res.Records)
			must(t, err)
			if record.LastMessage(res.Records[:first]) != from || bytes.HasSuffix(res.Records[:first], streams[from]) != wantsStream {
				t.Errorf("%s: got %x", what, res.Records[:first])
			}
		}
		produce()
		expect("a consumer of format 0", 1, 0, false)
		produce()
		// The next batch does not fit, so this fetch does not reach the high watermark.
		must(t, b.produce("t", 0, -1, time.Minute, batchOf(t, string(make([]byte, 600_000)))).Err)
		must(t, b.produce("t", 0, -1, time.Minute, batchOf(t, string(make([]byte, 600_000)))).Err)
		streams = append(streams, nil, nil)
		expect("after only a consumer of format 0", 2, 1, false)
		produce()
		expect("after a consumer that is behind", 2, 4, false)
		produce()
		expect("after a consumer that keeps up", 2, 5, true)
		expect("another group", 3, 5, true)
		expect("another format", 1, 5, false)
	})
}
