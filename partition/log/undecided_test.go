package log

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Offsets 2 and 3 are dropped. Producer 7 has a transaction with sequence 0 at offset 0.
func TestUndecidedTransactionsAtAGap(t *testing.T) {
	commit, err := record.AppendMarker(nil, marker(7, 0, true))
	must(t, err)
	otherCommit, err := record.AppendMarker(nil, marker(8, 0, true))
	must(t, err)
	next, plain := txnBatch(t, 7, 0, 1, 1), batch(t, 1, 10, "v", nil)
	skippedAt := func(offset id.Offset) []skippedBatches { return []skippedBatches{{0, offset}} }
	for name, c := range map[string]struct {
		skipped       []skippedBatches
		before, after []byte // at offsets 1 and 4
		undecided     bool
	}{
		"the sequences account for the gap":    {skippedAt(2), next, txnBatch(t, 7, 0, 4, 1), false},
		"so they do from sequence 0":           {skippedAt(2), txnBatch(t, 8, 0, 0, 1), txnBatch(t, 8, 0, 3, 1), false},
		"one offset has no sequence":           {skippedAt(2), next, txnBatch(t, 7, 0, 3, 1), true},
		"another producer follows":             {skippedAt(2), next, txnBatch(t, 8, 0, 4, 1), true},
		"another epoch follows":                {skippedAt(2), next, txnBatch(t, 7, 1, 4, 1), true},
		"plain records surround it":            {skippedAt(2), plain, plain, true},
		"a marker has no sequence":             {skippedAt(2), otherCommit, txnBatch(t, 8, 0, 2, 1), true},
		"the segment begins with it":           {skippedAt(2), nil, txnBatch(t, 7, 0, 4, 1), true},
		"nothing follows":                      {skippedAt(2), next, nil, true},
		"the transaction has ended":            {skippedAt(2), commit, plain, false},
		"the state lacks only its last offset": {skippedAt(3), next, plain, true},
		"the state is complete":                {nil, next, plain, false},
		"the state lacks only later batches":   {skippedAt(9), next, plain, false},
	} {
		u := newUndecidedTransactions(c.skipped)
		observe := func(b record.Batch, at id.Offset) {
			b.Assign(at, 0)
			u.observe(b)
		}
		u.open[7] = lastRecords{}
		if c.before != nil {
			observe(c.before, 1)
		}
		u.observeDrop(adminapi.OffsetRange{First: 2, Last: 3})
		if c.after != nil {
			observe(c.after, 4)
		}
		u.confirm()
		var want []adminapi.OffsetRange
		if c.undecided {
			want = []adminapi.OffsetRange{{First: 0, Last: 1}}
		}
		if fmt.Sprint(u.offsets) != fmt.Sprint(want) {
			t.Errorf("%s: %v, want %v", name, u.offsets, want)
		}
	}
}

// Producer 7 has its last record before the gap at offset 5.
func TestUndecidedTransactionIsAbortedUnlessTheIndexHasIt(t *testing.T) {
	for name, c := range map[string]struct {
		indexed aborted
		markers int
	}{
		"this transaction": {aborted{AbortedTransaction{7, 5}, 6, 7}, 0},
		"another producer": {aborted{AbortedTransaction{8, 4}, 6, 7}, 1},
		"an earlier one":   {aborted{AbortedTransaction{7, 1}, 2, 3}, 1},
		"a later one":      {aborted{AbortedTransaction{7, 8}, 9, 10}, 1},
	} {
		s := standIns{aborted: []aborted{c.indexed}}
		s.abortUndecided(&undecidedGap{adminapi.OffsetRange{First: 6, Last: 6}, map[int64]lastRecords{7: {offset: 5}}})
		wantEqual(t, name, len(s.aborts), c.markers)
	}
}

func TestStandInTakesOnlyADroppedOffsetOfItsRange(t *testing.T) {
	dropped := []adminapi.OffsetRange{{First: 3, Last: 4}}
	s := standIns{placed: map[id.Offset]record.Batch{3: numbered(t, 3, 0)}}
	for _, c := range []struct {
		from, to id.Offset
		want     string
	}{{0, 9, "4 true"}, {0, 4, "0 false"}, {5, 9, "0 false"}} {
		wantEqual(t, fmt.Sprint("from ", c.from, " to ", c.to), fmt.Sprint(s.firstFree(dropped, c.from, c.to)), c.want)
	}
}
