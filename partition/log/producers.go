package log

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// rememberedBatches is how many batches of a producer are known by offset (KIP-98; as many as a client may have in
// flight).
const rememberedBatches = 5

// maxProducers bounds a log's producer state to about 20 MB, since clients can invent producer IDs.
const maxProducers = 1 << 16

// producers is the idempotent producers' state, by producer id (ProducerStateManager).
type producers map[int64]*producer

type producer struct {
	epoch    int16
	lastSeen int64           // milliseconds of the clock that appends are given; for expiry
	batches  []producerBatch // newest last, at most five; empty if only markers were seen
	// open is its open transaction, or nil.
	open *openTransaction
	// coordinator is the coordinator epoch of its last marker, or -1.
	coordinator int32
}

type producerBatch struct {
	firstSeq, lastSeq int32
	base, last        id.Offset
	timestamp         int64 // largest of the batch
}

func batchOf(b record.Batch) producerBatch {
	return producerBatch{b.BaseSequence(), b.LastSequence(), b.BaseOffset(), b.LastOffset(), b.MaxTimestamp()}
}

// validate checks whether a leader may append b. For a duplicate it returns the original batch.
func (ps producers) validate(b record.Batch) (*producerBatch, error) {
	p := ps[b.ProducerID()]
	old, err := p.validateSequence(b)
	switch {
	case err != nil || old != nil:
		return old, err
	case p == nil:
		return nil, nil // an unknown producer has no transaction and no coordinator epoch
	case p.open != nil && !b.IsTransactional():
		return nil, fmt.Errorf("%w: producer %d has an open transaction since offset %d "+
			"and sent non-transactional records", ErrTransactionState, b.ProducerID(), p.open.first)
	}
	if m, ok := b.Marker(); ok && m.CoordinatorEpoch < p.coordinator {
		return nil, fmt.Errorf("%w: producer %d is at coordinator epoch %d, received %d",
			ErrCoordinatorFenced, b.ProducerID(), p.coordinator, m.CoordinatorEpoch)
	}
	return nil, nil
}

// validateSequence checks the producer epoch and sequence. An unknown producer may begin with any
// sequence, because its state may have expired (KIP-360).
func (p *producer) validateSequence(b record.Batch) (*producerBatch, error) {
	// A batch without a sequence, such as a marker, is checked only for its epoch.
	if p == nil || b.BaseSequence() < 0 {
		return nil, p.fenced(b)
	}
	if err := p.fenced(b); err != nil {
		return nil, err
	}
	if b.ProducerEpoch() > p.epoch {
		if b.BaseSequence() != 0 {
			return nil, fmt.Errorf("%w: producer %d begins epoch %d with sequence %d",
				ErrOutOfOrderSequence, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
		}
		return nil, nil
	}
	for i := len(p.batches) - 1; i >= 0; i-- { // an older one with the same sequence was aborted
		if old := &p.batches[i]; old.firstSeq == b.BaseSequence() && old.lastSeq == b.LastSequence() {
			return old, nil
		}
	}
	expected := int32(0) // only markers are known of its epoch
	if n := len(p.batches); n > 0 {
		expected = record.AddSequence(p.batches[n-1].lastSeq, 1)
	}
	if b.BaseSequence() == expected {
		return nil, nil
	}
	return nil, fmt.Errorf("%w: producer %d epoch %d sent sequences %d to %d, expected %d",
		ErrOutOfOrderSequence, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence(), b.LastSequence(), expected)
}

func (p *producer) fenced(b record.Batch) error {
	if p != nil && b.ProducerEpoch() < p.epoch {
		return fmt.Errorf("%w: producer %d is at epoch %d, received %d",
			ErrProducerFenced, b.ProducerID(), p.epoch, b.ProducerEpoch())
	}
	return nil
}

// update applies an appended batch without validation. It returns the transaction that the batch
// began or ended.
func (ps producers) update(b record.Batch, now int64) (began, ended *openTransaction) {
	pid := b.ProducerID()
	if pid < 0 {
		return nil, nil
	}
	p := ps[pid]
	if p == nil {
		if len(ps) >= maxProducers {
			ps.forgetIdlest()
		}
		p = &producer{epoch: b.ProducerEpoch(), coordinator: -1}
		ps[pid] = p
	}
	// Sequences begin again in each producer epoch.
	if p.epoch != b.ProducerEpoch() {
		p.epoch = b.ProducerEpoch()
		p.batches = nil
	}
	p.lastSeen = max(p.lastSeen, now)
	if m, ok := b.Marker(); ok {
		ended = p.open
		p.open = nil
		p.coordinator = m.CoordinatorEpoch
		return nil, ended
	}
	if b.IsControl() {
		return nil, nil
	}
	if b.IsTransactional() && p.open == nil {
		began = &openTransaction{first: b.BaseOffset()}
		p.open = began
	}
	if b.BaseSequence() < 0 {
		return began, nil
	}
	if len(p.batches) == rememberedBatches {
		copy(p.batches, p.batches[1:])
		p.batches = p.batches[:rememberedBatches-1]
	}
	p.batches = append(p.batches, batchOf(b))
	return began, nil
}

// lastSeen is 0 for an unknown producer.
func (ps producers) lastSeen(pid int64) int64 {
	if p := ps[pid]; p != nil {
		return p.lastSeen
	}
	return 0
}

// forgetIdlest evicts the least recently seen quarter of the producers without an open transaction.
// They can continue as unknown producers.
func (ps producers) forgetIdlest() {
	idle := make([]int64, 0, len(ps))
	for pid, p := range ps {
		if p.open == nil {
			idle = append(idle, pid)
		}
	}
	slices.SortFunc(idle, func(a, b int64) int {
		return cmp.Or(cmp.Compare(ps[a].lastSeen, ps[b].lastSeen), cmp.Compare(a, b))
	})
	for _, pid := range idle[:(len(idle)+3)/4] {
		delete(ps, pid)
	}
}

// trim modifies ps, and returns the map that replaces it.
func (ps producers) trim(keep int, activeSince int64) producers {
	type candidate struct {
		pid, lastSeen int64
		last          id.Offset // orders producers within one step of the clock
	}
	var idle []candidate
	for pid, p := range ps {
		running := len(p.batches) > 1 && p.lastSeen >= activeSince
		if running || p.open != nil {
			continue
		}
		c := candidate{pid: pid, lastSeen: p.lastSeen}
		if n := len(p.batches); n > 0 {
			c.last = p.batches[n-1].last
		}
		idle = append(idle, c)
	}
	excess := min(len(ps)-keep, len(idle))
	if excess <= 0 {
		return ps
	}
	slices.SortFunc(idle, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.lastSeen, b.lastSeen), cmp.Compare(a.last, b.last))
	})
	for _, c := range idle[:excess] {
		delete(ps, c.pid)
	}
	kept := make(producers, len(ps)) // a map does not release memory when it shrinks
	maps.Copy(kept, ps)
	return kept
}
