package replication

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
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
	divergesAtStart := func(r *Response) { diverges(r); r.LogStart = 6 }
	compacted := func(start id.Offset) func(*Response) {
		return func(r *Response) { records(r); r.LogStart = start; r.DeletesFrom = 20 }
	}
	startsAt := func(start id.Offset) func(*Response) { return func(r *Response) { r.LogStart = start } }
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

		"batch below an empty log":            {FollowerLog{Start: 3, End: 3, FetchOffset: 3}, records, Append, 0},
		"compacted, no open transaction":      {FollowerLog{End: 9, FetchOffset: 9}, compacted(9), Append, 0},
		"compacted, the logs overlap":         {FollowerLog{End: 9, FetchOffset: 9, OpenTransactions: true}, compacted(8), Append, 0},
		"compacted below the log end":         {FollowerLog{End: 20, FetchOffset: 20, OpenTransactions: true}, compacted(20), Append, 0},
		"diverged at its own log start":       {FollowerLog{Start: 6, End: 9, EpochEnd: own}, diverges, Truncate, 6},
		"electable only copy diverged":        {FollowerLog{End: 9, EpochEnd: own, OnlyCopy: true, Electable: true}, diverges, Truncate, 6},
		"only copy with nothing to truncate":  {FollowerLog{End: 6, EpochEnd: own, OnlyCopy: true}, diverges, Truncate, 6},
		"diverged at the leader's log start":  {FollowerLog{End: 9, EpochEnd: own, ReplacedBy: 8}, divergesAtStart, Truncate, 6},
		"diverged above what compaction used": {FollowerLog{End: 9, EpochEnd: own, ReplacedBy: 6}, diverges, Truncate, 6},

		"ends at the leader's log start":      {FollowerLog{End: 9}, outOfRange(9), Retry, 0},
		"one record behind retention":         {FollowerLog{End: 9}, outOfRange(10), Reset, 10},
		"only copy with no record in common":  {FollowerLog{End: 9, OnlyCopy: true}, startsAt(9), SetAside, 9},
		"only copy with one record in common": {FollowerLog{End: 9, OnlyCopy: true}, startsAt(8), NoRecords, 0},
		"log grew since the request":          {FollowerLog{End: 10, FetchOffset: 9}, records, Retry, 0},
		"log start just inside a batch": {
			FollowerLog{Start: 1, End: 1, FetchOffset: 1}, records, ResetAndAppend, 0},
		"one marker compacted away": {
			FollowerLog{End: 19, FetchOffset: 19, OpenTransactions: true}, compacted(19), ResetAndAppend, 19},
		"diverged in the first epoch": {
			FollowerLog{End: 9, EpochEnd: EpochEnd{0, 9}},
			func(r *Response) { r.Diverging = EpochEnd{0, 6} }, Truncate, 6},
		"only copy with one record to truncate": {
			FollowerLog{End: 7, EpochEnd: own, OnlyCopy: true}, diverges, SetAside, 6},
		"diverged just below what compaction used": {
			FollowerLog{End: 9, EpochEnd: own, ReplacedBy: 7}, diverges, Discard, 6},
	} {
		res := NewResponse(state.TopicIDPartition{})
		res.LogStart = 0
		tt.response(&res)
		if got := DecideFetch(tt.log, &res); got.Action != tt.action || got.Offset != tt.offset {
			t.Errorf("%s: got %+v, want action %d at offset %d", name, got, tt.action, tt.offset)
		}
	}
}

func TestTruncationIsReportedOnlyIfTombstonesForceARebuild(t *testing.T) {
	for _, c := range []struct {
		logStart, deletesFrom id.Offset
		want                  bool
	}{{6, 10, true}, {6, 9, false}, {5, 10, false}} {
		res := &Response{Diverging: EpochEnd{1, 6}, LogStart: c.logStart, DeletesFrom: c.deletesFrom}
		got := DecideFetch(FollowerLog{End: 9, EpochEnd: EpochEnd{1, 9}}, res)
		if got.Action != Truncate || (got.Reason != "") != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestFollowerWithAStorageProblemAsksToLeave(t *testing.T) {
	for health, want := range map[Health]Position{
		{}:                                   {MaxBytes: 100},
		{DeleteFailed: true}:                 {MaxBytes: 100},
		{DiskFull: true}:                     {Leave: true, Fit: true},
		{WriteFailed: true}:                  {MaxBytes: 100, Leave: true, Fit: true},
		{Incomplete: true}:                   {MaxBytes: 100, Leave: true},
		{DiskFull: true, DeleteFailed: true}: {Leave: true},
	} {
		var got Position
		got.Limit(100, health)
		if got != want {
			t.Errorf("%+v: got %+v, want %+v", health, got, want)
		}
	}
}

// The follower's high watermark is 5, and its log ends at 9.
func TestFollowersHighWatermarkStaysWithinItsLogAndNeverFalls(t *testing.T) {
	for _, c := range []struct {
		leaders, want id.Offset
		caughtUp      bool
	}{{-1, 5, false}, {0, 5, true}, {7, 7, true}, {9, 9, true}, {10, 9, false}} {
		got, caughtUp := (&Response{HighWatermark: c.leaders}).Committed(5, 9)
		if got != c.want || caughtUp != c.caughtUp {
			t.Errorf("%+v: got %d, %t", c, got, caughtUp)
		}
	}
}
