package log

import (
	"strings"
	"testing"
	"unicode"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A history has a letter for each batch: T for transactional records, C for a commit marker, A for an abort
// marker, I for idempotent records, all of one producer, and P for plain records. A bar is a roll. The batch in
// lower case is corrupt, and the repair must put a batch of the wanted kind in its place.
func TestStandInKeepsTheOutcomeOfEachTransaction(t *testing.T) {
	const epoch = 3
	for history, want := range map[string]string{
		"Ta":     "A",
		"T|a":    "A",
		"Tc":     "C",
		"TcT":    "C", // the next transaction is open
		"TcTA":   "C",
		"TcTATC": "C",
		"Tc|TA":  "C",
		"T|cTA":  "C",
		"TATc":   "C",
		"TcTC":   "P", // the next commit covers both
		"Tp":     "P",
		"TpA":    "P",
		"TpC":    "P",
		"TpC|":   "P",
		"Tp|C":   "P",
		"Tp|P|C": "P",
		"TC|p":   "P",
		"TCp|TC": "P",
		"Ip":     "P",
		"iI":     "P",
		"Ii":     "I",
		"Cp":     "P",
	} {
		f := newFixture(t)
		var sequence int32
		var corrupt, base id.Offset
		var end int64
		for _, letter := range history {
			switch strings.ToUpper(string(letter)) {
			case "T":
				f.lead(txnBatch(t, 7, epoch, sequence, 1))
				sequence++
			case "I":
				f.lead(idempotentBatch(t, 7, epoch, sequence, 1))
				sequence++
			case "C":
				must(t, errorOf(f.AppendMarker(marker(7, epoch, true), 0, now)))
			case "A":
				must(t, errorOf(f.AppendMarker(marker(7, epoch, false), 0, now)))
			case "P":
				f.lead(numbered(t, 0, 0))
			case "|":
				f.roll()
			}
			if unicode.IsLower(letter) {
				corrupt = f.LogEnd() - 1
				base = f.BaseOf(corrupt)
				end = f.segments.current.Load().active.size
			}
		}
		f.roll()
		flip(t, f.disk, pathOf(base, logSuffix), end-1)
		plan, err := f.Repairer().PlanRewrite(corrupt, func(_, _ id.Offset) [][]byte { return nil })
		must(t, err)
		must(t, errorOf(plan.Apply("id", func(int64) error { return nil })))
		standIn := readAll(t, f.Log)[corrupt]
		wantEqual(t, history, kindOfStandIn(standIn), want)
		wantEqual(t, history+" has the producer's epoch", standIn.ProducerEpoch() == epoch, want != "P")
	}
}

func kindOfStandIn(b record.Batch) string {
	m, isMarker := b.Marker()
	switch {
	case isMarker && m.Commit:
		return "C"
	case isMarker:
		return "A"
	case b.ProducerID() >= 0:
		return "I"
	}
	return "P"
}
