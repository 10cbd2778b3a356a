package replication

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestDecideFetch(t *testing.T) {
	batch, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Offset: 0}, {Offset: 1}, {Offset: 2}})
	if err != nil {
		t.Fatal(err)
	}
	records := func(r *Response) { r.Records = batch }
	outOfRange := func(start id.Offset) func(*Response) {
		return func(r *Response) { r.Code, r.LogStart = CodeOffsetOutOfRange, start }
	}
	diverges := func(r *Response) { r.Diverging = EpochEnd{1, 6} }
	own := EpochEnd{1, 9}
	for name, tt := range map[string]struct {
		log      FollowerLog
		response func(*Response)
		action   Action
		offset   id.Offset
	}{
		"caught up":                     {FollowerLog{End: 9}, func(*Response) {}, NoRecords, 0},
		"records":                       {FollowerLog{}, records, Append, 0},
		"log changed since the request": {FollowerLog{End: 5, FetchOffset: 9}, records, Retry, 0},
		"log start inside a batch":      {FollowerLog{Start: 2, End: 2, FetchOffset: 2}, records, ResetAndAppend, 0},
		"marker compacted away":         {FollowerLog{End: 9, FetchOffset: 9, OpenTransactions: true}, func(r *Response) { r.Records, r.LogStart, r.DeletesFrom = batch, 9, 20 }, ResetAndAppend, 9},
		"not the leader":                {FollowerLog{End: 9}, func(r *Response) { r.Code = 6 }, Retry, 0},
		"behind retention":              {FollowerLog{End: 9}, outOfRange(20), Reset, 20},
		"only copy behind retention":    {FollowerLog{End: 9, OnlyCopy: true}, outOfRange(20), SetAside, 9},
		"empty and ahead":               {FollowerLog{Start: 9, End: 9}, outOfRange(2), Reset, 2},
		"ahead with records":            {FollowerLog{End: 9}, outOfRange(2), Retry, 0},
		"diverged":                      {FollowerLog{End: 9, EpochEnd: own}, diverges, Truncate, 6},
		"diverged while empty":          {FollowerLog{Start: 6, End: 6, EpochEnd: own}, diverges, Reset, 6},
		"only copy diverged":            {FollowerLog{End: 9, EpochEnd: own, OnlyCopy: true}, diverges, SetAside, 6},
		"diverged after compaction":     {FollowerLog{End: 9, EpochEnd: own, ReplacedBy: 8}, diverges, Discard, 6},
		"electable keeps its directory": {FollowerLog{End: 9, EpochEnd: own, ReplacedBy: 8, Electable: true}, diverges, Truncate, 6},
	} {
		res := NewResponse(state.TopicIDPartition{})
		res.LogStart = 0
		tt.response(&res)
		if got := DecideFetch(tt.log, &res); got.Action != tt.action || got.Offset != tt.offset {
			t.Errorf("%s: got %+v, want action %d at offset %d", name, got, tt.action, tt.offset)
		}
	}
}
