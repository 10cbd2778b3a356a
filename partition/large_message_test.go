package partition

import (
	"bytes"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/messageset"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestEveryFetchVersionDeliversAMessageThatOnlyFitsTightly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("t", 1, []int32{1})
		leader := c.leader("t", 0)
		value := messageset.Document("base64", messageset.Largest["base64"][record.Gzip]-100)
		header := record.PlainHeader()
		header.Codec = record.Gzip
		must(t, leader.produce("t", 0, -1, time.Minute, batchWith(t, header, string(value))).Err)
		for version := range int16(4) {
			res := leader.m.Fetch(t.Context(), &FetchRequest{Version: version, MaxBytes: 1 << 20,
				Items: []FetchItem{{Topic: "t", LeaderEpoch: -1, MaxBytes: messageset.Limit}}})[0]
			must(t, res.Err)
			delivered := false
			err := record.NewCodecs(0).MessageSet(res.Records, func(r *record.Record) error {
				delivered = bytes.Equal(r.Value, value)
				return nil
			})
			if fits := len(res.Records) <= messageset.Limit; !delivered || fits != (version < 3) { // v3 accepts a larger message
				t.Errorf("Fetch v%d returns %d bytes: %v", version, len(res.Records), err)
			}
		}
	})
}
