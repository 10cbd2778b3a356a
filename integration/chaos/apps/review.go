package apps

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file decides which records an application has certainly lost. It starts from an account (account.go), which
// matches the records of the topic with their mentions in the application's output, and takes each mention for a
// success or a failure. Some printed lines permit both readings. Such a doubt neither blames the program nor lets it
// pass: it makes the report's check `lost` inconclusive.
//
// The user's test plan can say how to read the lines, with the patterns `lines` and `failures`. With neither, the
// ledger that collects the output guesses the outcomes. A success is then trusted only if its line has the usual form:
// the words that all lines of successes had before the faults began.

// A process's two streams are separate pipes, so the run may read lines of both in the wrong order.
const (
	// usualSkew is the interval within which the order of two such lines says nothing.
	usualSkew = 5 * time.Millisecond
	// maxSkew is the interval beyond which their order is certain, even on a busy machine.
	maxSkew = 250 * time.Millisecond
)

// review is the final reading of an application's output.
type review struct {
	lost    []audit.Finding
	skipped []topicRecord // a consumer's lost records
	window  lossWindow    // says when each of them was lost
	ranges  []Loss        // of skipped

	doubts  []string      // for each doubtful record, its lines and the key that decides
	unusual []topicRecord // the doubtful records of a consumer whose only lines lack the usual form
	usual   lineForm      // of the lines that reported a success before the faults
}

// recordMentions holds the lines that name one record.
type recordMentions struct{ successes, failures []mention }

func (m recordMentions) lastSuccess() mention { return m.successes[len(m.successes)-1] }
func (m recordMentions) lastFailure() mention { return m.failures[len(m.failures)-1] }

// reviewer holds what the review of one application needs.
type reviewer struct {
	review
	ledger  *ledger
	account account
	byID    map[string]recordMentions
}

// newReviewer groups the mentions by record, and learns the usual form from those before readyAt.
func newReviewer(l *ledger, sum account, readyAt time.Time) *reviewer {
	v := &reviewer{ledger: l, account: sum, byID: map[string]recordMentions{}}
	values := map[string][]byte{}
	for _, rec := range sum.records {
		values[rec.id] = rec.value
	}
	for _, out := range sum.mentions {
		m := v.byID[out.id]
		if out.failed {
			m.failures = append(m.failures, out)
		} else {
			m.successes = append(m.successes, out)
		}
		v.byID[out.id] = m
		value, stored := values[out.id]
		if l.readsPrintedLines && stored && !out.failed && out.at.Before(readyAt) {
			v.usual.add(out, out.id+" "+string(value))
		}
	}
	return v
}

func (v *reviewer) doubt(format string, args ...any) {
	v.doubts = append(v.doubts, fmt.Sprintf(format, args...))
}

func (v *reviewer) doubtUnusual(out mention) {
	v.doubt("%s, unlike its lines before the faults, such as %.200q. "+
		"Set `failures` to match such a line if it reports a failure, or else `lines`",
		out.quote(), v.usual.example.line)
}

func (v *reviewer) doubtRetracted(m recordMentions) {
	v.doubt("%s, and later or at the same time %.300q. Set `lines` to match only the lines that prove a success",
		m.lastSuccess().quote(), m.lastFailure().line)
}

// note explains why the check `lost` is inconclusive.
func (v review) note() string {
	return fmt.Sprintf("its output is ambiguous for %s: %s", display.Count(len(v.doubts), "record"), v.doubts[0])
}

// retracted returns the records for which a process reported a failure after its last success. The first line
// may then have announced only an attempt.
func (v *reviewer) retracted() map[string]bool {
	if !v.ledger.readsPrintedLines || v.ledger.hasLines() {
		return nil
	}
	found := map[string]bool{}
	var uncertain []string
	retried := 0
	for id, m := range v.byID {
		if m.successes == nil || m.failures == nil || m.lastSuccess().source != m.lastFailure().source {
			continue
		}
		success, failure := m.lastSuccess(), m.lastFailure()
		sameStream := failure.stream == success.stream
		gap := failure.at.Sub(success.at)
		switch {
		// The failure came first, so the success was a retry.
		case (sameStream && failure.number < success.number) || gap < -usualSkew:
			retried++
		case sameStream || gap > maxSkew:
			found[id] = true
		default:
			uncertain = append(uncertain, id)
		}
	}
	if len(uncertain) > retried { // a program treats most records alike
		for _, id := range uncertain {
			found[id] = true
		}
	}
	return found
}

// ofConsumer reviews a consumer.
func (v *reviewer) ofConsumer(window lossWindow) review {
	v.window = window
	for _, rec := range v.account.skipped {
		m := v.byID[rec.id]
		mayBeSuccess := m.failures != nil && v.ledger.failures == nil && len(v.usual.common) > 0
		if mayBeSuccess && v.usual.fits(m.lastFailure()) {
			v.doubt("%s, which has the form of a success but a word of failure. "+
				"Set `failures` to match only the lines that report a failure", m.lastFailure().quote())
			continue
		}
		f := finding(rec.at, "%.80q (%s) was skipped%s", rec.id, rec.Place, v.ledger.whyMissing(rec.id))
		f.At, f.Until = window(rec)
		f.Evidence = &audit.Evidence{Reported: m.failures != nil}
		if m.failures != nil {
			f.At = rec.sent
			f.Until = m.lastFailure().at
		}
		v.lost = append(v.lost, f)
		v.skipped = append(v.skipped, rec)
	}
	retracted := v.retracted()
	for _, rec := range v.account.records {
		m := v.byID[rec.id]
		switch {
		case m.successes == nil:
		case retracted[rec.id]:
			v.doubtRetracted(m)
		case v.ledger.guessesOutcomes() && !slices.ContainsFunc(m.successes, v.usual.fits):
			v.doubtUnusual(m.lastSuccess())
			v.unusual = append(v.unusual, rec)
		}
	}
	return v.review
}

// ofProducer reviews the reports of a producer that its topic does not confirm.
func (v *reviewer) ofProducer() review {
	copies := map[string]int{}
	for _, rec := range v.account.records {
		copies[rec.id]++
	}
	isUsual := func(out mention) bool { return !v.ledger.guessesOutcomes() || v.usual.fits(out) }
	retracted := v.retracted()
	var unconfirmed []mention
	for _, id := range uniqueIDs(v.account.missingIDs) { // reported as sent more often than stored
		m := v.byID[id]
		sent := slices.DeleteFunc(slices.Clone(m.successes), func(out mention) bool { return !isUsual(out) })
		switch {
		case retracted[id]:
			v.doubtRetracted(m)
		case len(sent) > copies[id]:
			unconfirmed = append(unconfirmed, sent[copies[id]:]...)
		case copies[id] == 0:
			v.doubtUnusual(m.lastSuccess())
		}
	}
	// The unconfirmed lines may report failures in words that the run does not know.
	areMarked := v.ledger.guessesOutcomes() && v.shareNewWord(unconfirmed)
	for _, out := range unconfirmed {
		if areMarked {
			v.doubtUnusual(out)
			continue
		}
		f := finding(out.at, "%.80q is not in the topic, although %s. %s", out.id, out.quote(), notSent)
		f.Evidence = &audit.Evidence{Reported: true}
		if out.instance != "" {
			f.Evidence.Instances = []string{out.instance}
		}
		v.lost = append(v.lost, f)
	}
	return v.review
}

const notSent = "If that line reports no acknowledgement, set `failures` or `lines`"

// shareNewWord reports whether all lines have a word that no line had before the faults. It may be a negation.
func (v *reviewer) shareNewWord(lines []mention) bool {
	var f lineForm
	for _, out := range lines {
		f.add(out, out.id)
	}
	return slices.ContainsFunc(f.common, func(word string) bool { return !v.usual.known[word] })
}

func uniqueIDs(ids []string) []string { return slices.Compact(slices.Sorted(slices.Values(ids))) }
