package verify

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Two transactions of three records are committed. Of a third one the producer had no answer, and it did not come to be.
func TestRecordsOfTransactionsAreJudged(t *testing.T) {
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
		"nothing is wrong": {same, same, ""},
		"one is lost, and another one doubled": {func(all records) records {
			all[2].Key, all[2].Value = all[1].Key, all[1].Value
			return all
		}, same, "duplicate, lost"},
		"two have changed places": {func(all records) records {
			all[0].Offset, all[1].Offset = 1, 0
			return all
		}, same, "lost, order of writes"},
		"one has another value":      {func(all records) records { all[4].Value = nil; return all }, same, "lost"},
		"a group has missed one":     {same, func(all records) records { return slices.Delete(all, 4, 5) }, "not received"},
		"a group has seen the third": {same, func(all records) records { return append(all, sent()[6:]...) }, "gone"},
		"a group has seen an open one": {same, func(all records) records {
			return append(all, &kgo.Record{Topic: "t", Offset: 3, Headers: transactionRecord("open", 1, 9).Headers})
		}, "aborted, gone"},
	} {
		r := &Run{records: "r", batches: "t"}
		r.ledger.begin()
		g := r.newGroup("g")
		g.committed = check.NewReceived(g.name)
		r.outcomes.committed("x0", sent()[:3])
		r.outcomes.committed("x1", sent()[3:6])
		r.outcomes.set("x2", check.Asked)
		final := c.final(sent()[:6])
		for _, rec := range c.received(slices.Clone(final)) {
			r.receive(g, "member", check.NewReadOrder("member"), rec)
		}
		v := r.ledger.verdict()
		r.judgeTransactions(&v, final)
		var rules []string
		for _, f := range v.Faults {
			rules = append(rules, f.Rule)
		}
		if slices.Sort(rules); strings.Join(slices.Compact(rules), ", ") != c.rules {
			t.Errorf("%s: %v, want %q", name, v.Faults, c.rules)
		}
	}
}

// Nothing is lost of what was never acknowledged. But a cluster that takes no records has not passed.
func TestUnansweredRecordsAreAFault(t *testing.T) {
	hangsUp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hangsUp.Close()
	go func() {
		for conn, err := hangsUp.Accept(); err == nil; conn, err = hangsUp.Accept() {
			conn.Close()
		}
	}()
	r := &Run{o: Options{Brokers: []string{hangsUp.Addr().String()}, Rate: 100, Patience: time.Millisecond, Log: slog.New(slog.DiscardHandler)},
		records: "r", writers: newCrew(t.Context()), answers: newCrew(t.Context())}
	r.ledger.begin()
	if err := r.startProducer("p"); err != nil {
		t.Fatal(err)
	}
	testtool.Eventually(t, time.Minute, func() error {
		if r.Numbers().Stall == 0 {
			return errors.New("no record waits")
		}
		return nil
	})
	r.writers.end()
	if faults := r.ledger.verdict().Faults; len(faults) != 1 || faults[0].Rule != "unanswered" {
		t.Error(faults)
	}
	if _, expected := r.progress.now()["the records of p"]; !expected {
		t.Error("nobody waits for the producer to go on")
	}
}
