package apps

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file tests a consumer's check `lost` once more after the faults: it resends some of the records in question
// and starts the consumer again. The sheet holds the application's checks, and its review (review.go) the skipped
// records and the doubtful ones. A line is unusual if it lacks a word that all successes had before the faults.

// maxResent keeps the sample small, so that the consumer's log and database still show the loss.
const maxResent = 10

// observationLag is how long after an interruption the run may see the last output or commit before it.
const observationLag = 4 * pollInterval

// confirmLosses distinguishes lost records from those that a consumer never shows. The baseline sees only
// a part of the input, so it misses a filter that seldom applies. A record that the consumer skips again
// without any fault was not lost through one. In doubt, a loss stands.
//
// Records that were in flight at an interruption are not resent. A consumer that stored their idempotency keys
// and then died skips them again, and has lost them all the same.
func (r *Run) confirmLosses(s *sheet) {
	if s.feed == nil || s.check("lost").Verdict != audit.Failed || s.External {
		return
	}
	skipped := s.review.notInFlight(s.interruptions())
	if len(skipped) == 0 {
		return
	}
	sample := sampleOf(skipped)
	r.Say("starting %s again and resending %d of the records that it skipped, to see whether it always skips them", s.Name, len(sample))
	shown, readAll := r.resend(s.app, sample, s.account.last)
	if readAll && !slices.ContainsFunc(sample, func(in topicRecord) bool { return shown[in.id] > 0 }) {
		s.skip(fmt.Sprintf("its output lacks %s, and it skipped %.80q again without any fault%s. %s",
			display.Count(len(skipped), "record"), sample[0].id, s.ledger.whyMissing(sample[0].id), explainGaps), "lost")
	}
}

// notInFlight returns the skipped records that the consumer was not working on at any of the times.
func (v review) notInFlight(times []time.Time) (records []topicRecord) {
	for _, in := range v.skipped {
		from, until := v.window(in)
		inFlightAt := func(at time.Time) bool {
			return in.sent.Before(at) && from.Before(at.Add(observationLag)) && until.After(at)
		}
		if !slices.ContainsFunc(times, inFlightAt) {
			records = append(records, in)
		}
	}
	return records
}

// confirmDoubts distinguishes the unusual lines that a fault caused from those that a consumer always prints
// for some records, and that the baseline did not see.
func (r *Run) confirmDoubts(s *sheet) {
	v := s.review
	onlyUnusual := len(v.lost) == 0 && len(v.unusual) > 0 && len(v.unusual) == len(v.doubts)
	if !onlyUnusual || s.check("lost").Verdict != audit.Inconclusive {
		return
	}
	sample := sampleOf(v.unusual)
	r.Say("starting %s again and resending %s, to see whether its unusual lines need a fault",
		s.Name, display.Count(len(sample), "record"))
	begun := time.Now()
	r.resend(s.app, sample, s.account.last)
	again := slices.DeleteFunc(slices.Clone(s.ledger.mentions()), func(out mention) bool { return out.at.Before(begun) })
	if v.recursWithoutFaults(sample, again) {
		s.set("lost", nil)
	}
}

// recursWithoutFaults reports whether the output for resent records names each, and again only in unusual lines.
func (v review) recursWithoutFaults(resent []topicRecord, again []mention) bool {
	for _, in := range resent {
		lines := slices.DeleteFunc(slices.Clone(again), func(out mention) bool { return out.id != in.id || out.failed })
		if len(lines) == 0 || slices.ContainsFunc(lines, v.usual.fits) {
			return false
		}
	}
	return true
}

func sampleOf(records []topicRecord) (sample []topicRecord) {
	for i := 0; i < len(records); i += 2 + len(records)/maxResent {
		sample = append(sample, records[i])
	}
	return sample
}

// resend writes the records to one partition, between two copies of a record that the consumer is known to
// process, and runs the consumer. It returns how often the new output names each identity, and whether
// the consumer has certainly dealt with all.
func (r *Run) resend(a *app, records []topicRecord, known topicRecord) (shown map[string]int, readAll bool) {
	ctx, cancel := context.WithTimeout(r.ctx, a.timeout())
	defer cancel()
	var batch []*kgo.Record
	for _, in := range append(append([]topicRecord{known}, records...), known) {
		batch = append(batch, &kgo.Record{Topic: known.Topic, Partition: known.Partition, Key: in.key, Value: in.value})
	}
	err := r.manualProducer().ProduceSync(ctx, batch...).FirstErr()
	if err != nil {
		return nil, false
	}
	before := a.ledger.successes()
	count := func() {
		shown = a.ledger.successes()
		for id, n := range before {
			shown[id] -= n
		}
	}
	committed := func() bool { return r.groupOf(a).committed[known.partition()] > batch[len(batch)-1].Offset }
	for _, in := range a.instances {
		in.Start()
	}
	r.await(ctx, a, func(account) bool {
		count()
		return shown[known.id] >= 2 || committed()
	})
	time.Sleep(observedTime)
	a.stop()
	err = r.listResults(a)
	count()
	// A table with a unique key does not show the known record again.
	storedAll := a.Results != "" && committed()
	return shown, err == nil && (shown[known.id] >= 2 || storedAll)
}
