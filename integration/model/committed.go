package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Transaction invariants: read_committed consumers see all of a transaction or none of it, and see
// it only if its producer requested the commit.

// checkStable verifies the records that became stable since the last call, or the whole stable log
// after a leader change.
func (r *rules) checkStable(s *replica) {
	was, end := &r.stable[s.partition], s.log.FirstUnstable(s.hw)
	if end < was.end {
		s.n.w.failf("monotonic offsets: %s exposes partition %d up to last stable offset %d, previously %d", s.n.name, s.partition, end, was.end)
		return
	}
	from := was.end
	if was.leader != s.leads.epoch {
		from = s.log.LogStart()
	}
	if end > was.end {
		was.end, was.rose = end, s.n.w.now
	}
	was.leader = s.leads.epoch
	if from == end {
		return
	}
	aborted, err := s.log.Aborted(from, end)
	if err != nil {
		panic(err)
	}
	skips := map[int64]bool{} // aborted producers, tracked as in Kafka's Fetcher.CompletedFetch
	s.read(from, end, func(b record.Batch) {
		aborted = slices.DeleteFunc(aborted, func(a log.AbortedTransaction) bool {
			begun := a.First <= b.BaseOffset()
			skips[a.ProducerID] = skips[a.ProducerID] || begun
			return begun
		})
		switch m, marker := b.Marker(); {
		case marker && !m.Commit:
			delete(skips, m.ProducerID)
		case marker || !b.IsTransactional():
		case skips[b.ProducerID()]:
			r.saw(s, b, skipped)
		default:
			r.saw(s, b, readable)
		}
	})
}

func (r *rules) saw(s *replica, b record.Batch, now fate) {
	x, value := r.transactions[uint64(b.BaseTimestamp())], b.BaseTimestamp()
	switch {
	case now == readable && !x.commitRequested:
		s.n.w.failf("aborted read: record %d in partition %d at %d is visible, but transaction %d of %s never requested a commit", value, s.partition, b.BaseOffset(), x.number, x.by)
	case now == skipped && x.committed:
		s.n.w.failf("durability: record %d in partition %d at %d was aborted, but transaction %d of %s was committed", value, s.partition, b.BaseOffset(), x.number, x.by)
	case x.seen != "" && x.seen != now:
		s.n.w.failf("atomicity: record %d in partition %d at %d %s, but another record of transaction %d of %s %s", value, s.partition, b.BaseOffset(), now, x.number, x.by, x.seen)
	}
	x.seen = now
}

// committed checks a transaction whose commit was acknowledged to its writer.
func (r *rules) committed(w *world, x *transaction) {
	x.committed = true
	if x.seen == skipped {
		w.failf("durability: transaction %d of %s was committed, but its records were aborted", x.number, x.by)
	}
	if has := r.offsets[x.by].of; has < id.Offset(x.number) {
		w.failf("atomicity: transaction %d of %s committed without its offset; the group is at %d", x.number, x.by, has)
	}
}

// offsetsDecided checks that an offset is committed only with its transaction, and never decreases.
func (w *world) offsetsDecided(transactional string, v *state.View) {
	row, ok := v.Offset(transactional, topic, 0)
	if !ok || row.Offset == w.rules.offsets[transactional].of {
		return
	}
	if x := w.rules.transactions[uint64(row.Offset)]; !x.commitRequested {
		w.failf("aborted read: the offset of transaction %d of %s was committed without a commit request", x.number, x.by)
	}
	if row.Offset < w.rules.offsets[transactional].of {
		w.failf("atomicity: the committed offset of %s decreased from %d to %d", transactional, w.rules.offsets[transactional].of, row.Offset)
	}
	w.rules.offsets[transactional] = decided{row.Offset, w.now}
}

// decided is the newest transaction of a transactional id that was committed.
type decided struct {
	of id.Offset // its number, which is the offset that it commits
	at time.Duration
}

// checkTransactionLiveness checks that last stable offsets advance and writers keep committing.
func (w *world) checkTransactionLiveness() {
	for p, s := range w.rules.stable {
		if s.end < w.rules.highWatermarks[p] && w.now-s.rose > 2*transactionTimeout {
			w.failf("hanging transaction: the last stable offset of partition %d stayed at %d for %v", p, s.end, w.now-s.rose)
		}
	}
	for _, t := range w.writers {
		if idle := w.now - w.rules.offsets[t.transactional].at; idle > 2*transactionTimeout {
			w.failf("hanging transaction: %s has committed nothing for %v", t.transactional, idle)
		}
	}
}
