package apps

import (
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// This file estimates when a consumer lost a record, so that the report can relate the loss to a fault. The account
// has the topic's records, ordered by offset within each partition, and its map done has those that the consumer
// processed.

// lossWindow returns the period in which a consumer lost a record.
type lossWindow func(topicRecord) (from, until time.Time)

// lossWindows places each loss after the consumer processed the previous record of the partition, and before it
// processed the next one or was stopped.
func lossWindows(sum account, processedAt func(topicRecord) time.Time, stoppedAt time.Time) lossWindow {
	previous, next := map[check.Place]time.Time{}, map[check.Place]time.Time{}
	latest := map[partition]time.Time{}
	pending := map[partition][]check.Place{}
	for _, in := range sum.records {
		p := in.partition()
		if _, processed := sum.done[in.Place]; !processed {
			previous[in.Place] = latest[p]
			pending[p] = append(pending[p], in.Place)
			continue
		}
		latest[p] = processedAt(in)
		for _, place := range pending[p] {
			next[place] = latest[p]
		}
		pending[p] = nil
	}
	return func(in topicRecord) (from, until time.Time) {
		from = previous[in.Place]
		if in.sent.After(from) {
			from = in.sent
		}
		until, followed := next[in.Place]
		if !followed {
			until = stoppedAt
		}
		if until.Before(from) { // parallel workers
			return until, from
		}
		return from, until
	}
}

// committedAt returns when the group's offset passed a record, or else when the record was sent.
func (g group) committedAt(in topicRecord) time.Time {
	commits := g.commits[in.partition()]
	i := sort.Search(len(commits), func(i int) bool { return commits[i].offset > in.Offset })
	if i == len(commits) {
		return in.sent
	}
	return commits[i].at
}
