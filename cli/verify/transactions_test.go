package verify

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// The baseline has two committed transactions of three records. A third was aborted, but its producer
// does not know the outcome.
func TestTransactionalRecordsAreVerified(t *testing.T) {
	type records = []*kgo.Record
	sent := func() (all records) {
		for i := range 9 {
			rec := transactionRecord(fmt.Sprint("x", i/3), 3, i)
			rec.Topic, rec.Offset = "t", int64(i+i/3) // markers are between them
			all = append(all, rec)
		}
		return all
	}
	same := func(all records) records { return all }
	for name, c := range map[string]struct {
		final, received func(records) records
		rules           string
	}{
		"valid history": {same, same, ""},
		"one record lost, another duplicated": {func(all records) records {
			all[2].Key, all[2].Value = all[1].Key, all[1].Value
			return all
		}, same, "duplicate, lost"},
		"two records reordered": {func(all records) records {
			all[0].Offset, all[1].Offset = 1, 0
			return all
		}, same, "lost, order of writes"},
		"a record has a wrong value":           {func(all records) records { all[4].Value = nil; return all }, same, "lost"},
		"a group missed a record":              {same, func(all records) records { return slices.Delete(all, 4, 5) }, "not received"},
		"a group read the aborted transaction": {same, func(all records) records { return append(all, sent()[6:]...) }, "gone"},
		"a group read an open transaction": {same, func(all records) records {
			return append(all, &kgo.Record{Topic: "t", Offset: 3, Headers: transactionRecord("open", 1, 9).Headers})
		}, "aborted, gone"},
	} {
		r := newRun(newLoad(t.Context(), Options{}))
		g := r.groups.add("g")
		g.committed = check.NewReceived(g.name)
		r.transactions.committed("x0", sent()[:3])
		r.transactions.committed("x1", sent()[3:6])
		r.transactions.set("x2", check.Asked)
		final := c.final(sent()[:6])
		for _, rec := range c.received(slices.Clone(final)) {
			r.groups.receive(g, "member", check.NewReadOrder("member"), rec)
		}
		for _, rec := range final {
			r.transactions.final = append(r.transactions.final, written("final", rec))
		}
		v := r.ledger.verdict()
		if err := errors.Join(r.groups.verify(t.Context(), &v), r.transactions.verify(t.Context(), &v)); err != nil {
			t.Fatal(err)
		}
		var rules []string
		for _, f := range v.Faults {
			rules = append(rules, f.Rule)
		}
		slices.Sort(rules)
		if strings.Join(slices.Compact(rules), ", ") != c.rules {
			t.Errorf("%s: %v, want %q", name, v.Faults, c.rules)
		}
	}
}
