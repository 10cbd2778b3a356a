package mirror

import (
	"maps"
	"math"
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// A mirror that forwards writes cannot always pass their producer IDs on to the source cluster. The lane, which is
// the queue of one partition's writes (lane.go), then has to recognize retries itself. It also keeps a producer's
// later batches from overtaking one that has failed.

const (
	// sequenceMemory is the default of delivery.timeout.ms, after which a producer no longer retries.
	sequenceMemory = 2 * time.Minute
	// retryPatience is how long later batches wait for the retry of one that has failed.
	retryPatience = 30 * time.Second
	// rememberedBatches is as many as a producer may have in flight.
	rememberedBatches = 5
	// maxLaneProducers bounds the memory of a lane, because clients can invent producer IDs.
	maxLaneProducers = 10_000
)

// sequences is what a lane remembers about idempotent producers, by ID: the batches that the source has stored without
// their sequences, and the first batch that has failed. It does not survive a change of leader, and so never
// rejects a batch for good.
type sequences map[int64]*sequenceState

type sequenceState struct {
	epoch    int16
	used     time.Time
	stored   []storedBatch // newest last
	failed   int32         // the first sequence of a batch whose retry must come before later ones
	failedAt time.Time     // zero if there is none
}

type storedBatch struct {
	first, last int32
	outcome     Outcome
}

// of returns the state of a batch's producer in its epoch, or nil.
func (s sequences) of(b record.Batch) *sequenceState {
	if p := s[b.ProducerID()]; p != nil && p.epoch == b.ProducerEpoch() {
		return p
	}
	return nil
}

// touch is of, but adds the producer if it is idempotent and there is room.
func (s sequences) touch(b record.Batch) *sequenceState {
	p := s.of(b)
	if p == nil {
		if b.ProducerID() < 0 || len(s) >= maxLaneProducers {
			return nil
		}
		p = &sequenceState{epoch: b.ProducerEpoch()}
		s[b.ProducerID()] = p
	}
	p.used = time.Now()
	return p
}

// knows accepts a nil batch.
func (s sequences) knows(b record.Batch) bool { return b != nil && s.of(b) != nil }

func (s sequences) forget(b record.Batch) { delete(s, b.ProducerID()) }

func (s sequences) expire() {
	maps.DeleteFunc(s, func(_ int64, p *sequenceState) bool { return time.Since(p.used) > sequenceMemory })
}

// checksAny reports whether the retries of some producer are recognized only here.
func (s sequences) checksAny() bool {
	for _, p := range s {
		if len(p.stored) > 0 {
			return true
		}
	}
	return false
}

func (s sequences) noteStored(b record.Batch, o Outcome) {
	if p := s.touch(b); p != nil {
		p.stored = append(p.stored[max(0, len(p.stored)-rememberedBatches+1):], storedBatch{b.BaseSequence(), b.LastSequence(), o})
	}
}

// find returns the outcome of the batch that b repeats.
func (s sequences) find(b record.Batch) (Outcome, bool) {
	if p := s.of(b); p != nil {
		for _, old := range p.stored {
			if old.first == b.BaseSequence() && old.last == b.LastSequence() {
				return old.outcome, true
			}
		}
	}
	return Outcome{}, false
}

// noteFailed records that the producer is going to send b again.
func (s sequences) noteFailed(b record.Batch) {
	if p := s.touch(b); p != nil && !p.awaitsRetryBefore(b) {
		p.failed, p.failedAt = b.BaseSequence(), time.Now()
	}
}

// overtakes reports whether b has arrived before the retry of an earlier batch.
func (s sequences) overtakes(b record.Batch) bool {
	p := s.of(b)
	return p != nil && p.awaitsRetryBefore(b)
}

// noteArrival ends the wait for a retry, if b is that.
func (s sequences) noteArrival(b record.Batch) {
	if p := s.of(b); p != nil && b.BaseSequence() == p.failed {
		p.failedAt = time.Time{}
	}
}

func (p *sequenceState) awaitsRetryBefore(b record.Batch) bool {
	ahead := (b.BaseSequence() - p.failed) & math.MaxInt32 // sequences wrap around
	isLater := 0 < ahead && ahead < math.MaxInt32/2
	return isLater && time.Since(p.failedAt) < retryPatience
}
