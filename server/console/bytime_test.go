package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestPositionsByTimeShowTheirPrecision(t *testing.T) {
	type result = kmsg.ListOffsetsResponseTopicPartition
	tagged := func(precision arrival.Precision) result {
		p := result{Offset: 3}
		arrival.SetPrecision(&p, precision)
		return p
	}
	for name, c := range map[string]struct {
		byArrival, byFile result
		offset, says      string
	}{
		"exact":   {tagged(arrival.Precision{}), result{}, "3", "!Partition 0:"},
		"sampled": {tagged(arrival.Precision{Basis: arrival.Sampled, Doubtful: 2, Early: time.Minute}), result{}, "3", "offsets 3 to 4 may be up to 1m1s older"},
		"by file": {tagged(arrival.Precision{Basis: arrival.FileTime, Doubtful: 1}), result{}, "3", "segment file; offset 3 may be older"},

		"old leader without a match":       {result{Offset: -1}, result{OldStyleOffsets: []int64{1}}, "1", "its leader is too old"},
		"old leader with only new files":   {result{Offset: 4}, result{}, "0", "its leader is too old"},
		"old leader with an earlier match": {result{Offset: 1}, result{OldStyleOffsets: []int64{3}}, "1", "!Partition 0:"},
	} {
		n := newNode(t, topic("orders", 1), committed("readers", "orders", 2))
		n.serveLog(t, []record.Record{{Offset: 0}, {Offset: 1}, {Offset: 2}, {Offset: 3}, {Offset: 4}})
		original := n.respond
		n.respond = func(r kmsg.Request) kmsg.Response {
			resp := original(r)
			if req, ok := r.(*kmsg.ListOffsetsRequest); ok {
				p := &resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
				if req.Version == 0 {
					*p = c.byFile
				} else if arrival.ClientTime(req) != 0 {
					*p = c.byArrival
				}
			}
			return resp
		}
		send := start(t, n, nil, false)
		assertPage(t, name, send(http.MethodPost, "/change/reset-offsets", "step=plan&group=readers&topic=orders&to=2h", ""), 200,
			`<td class="n">2</td><td class="n">`+c.offset+"</td>", c.says)
		assertPage(t, name, send(http.MethodGet, "/topics/orders/records?from=time&at=2h", "", ""), 200, "0 / "+c.offset, c.says)
	}
}
