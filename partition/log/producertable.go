package log

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// ProducerTable lets the broker inspect, expire and copy the producer state of one log. Appends and truncations
// update that state themselves. Each method takes the writer lock, and a change makes Close write the state.
type ProducerTable struct {
	files     logFiles
	segments  *segmentSet
	producers *producerState
	replayer  *replayer
}

// Producers returns the log's idempotent and transactional producers.
func (l *Log) Producers() *ProducerTable { return &l.producerTable }

// ProducerInfo describes a producer known to the log (DescribeProducers).
type ProducerInfo struct {
	ID           int64
	Epoch        int16
	LastSequence int32 // -1 if none is known
	LastSeen     int64 // as given to the append, milliseconds
	// LastTimestamp is the largest of its last batch; -1 if none is known.
	LastTimestamp int64
	// TransactionStart is the first offset of its open transaction, CoordinatorEpoch that of its last marker; -1
	// if there is none.
	TransactionStart id.Offset
	CoordinatorEpoch int32
}

// List lists the idempotent producers known, by id.
func (pt *ProducerTable) List() []ProducerInfo {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	out := make([]ProducerInfo, 0, len(pt.producers.byID))
	for _, pid := range slices.Sorted(maps.Keys(pt.producers.byID)) {
		p := pt.producers.byID[pid]
		info := ProducerInfo{ID: pid, Epoch: p.epoch, LastSequence: -1, LastSeen: p.lastSeen, LastTimestamp: -1,
			TransactionStart: -1, CoordinatorEpoch: p.coordinator}
		if n := len(p.batches); n > 0 {
			info.LastSequence = p.batches[n-1].lastSeq
			info.LastTimestamp = p.batches[n-1].timestamp
		}
		if p.open != nil {
			info.TransactionStart = p.open.first
		}
		out = append(out, info)
	}
	return out
}

// Count returns the number of producers whose state the log holds.
func (pt *ProducerTable) Count() int {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	return len(pt.producers.byID)
}

// Transactional reports whether a transaction has ever written to the log.
func (pt *ProducerTable) Transactional() bool {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	return pt.producers.transactional.Load()
}

// OpenTransaction says whether a producer has an open transaction, and where it begins. epoch is the producer's,
// or -1 if the log does not know it.
func (pt *ProducerTable) OpenTransaction(producerID int64) (epoch int16, first id.Offset, open bool) {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	p := pt.producers.byID[producerID]
	switch {
	case p == nil:
		return -1, -1, false
	case p.open == nil:
		return p.epoch, -1, false
	}
	return p.epoch, p.open.first, true
}

// OpenTransactions lists the open transactions, ordered by first offset.
func (pt *ProducerTable) OpenTransactions() []OpenTransaction {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	return pt.producers.openTransactions()
}

// Expire removes the producers last seen before the given time that have no open
// transaction, and returns their number. Deleting a producer's records does not expire it.
func (pt *ProducerTable) Expire(before int64) int {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	removed := pt.producers.expire(before)
	if removed > 0 {
		pt.segments.writer.settled = false
	}
	return removed
}

// Trim evicts the longest idle producers until keep are left, and returns the number
// evicted. An evicted producer can continue, but a retry of its last batches would be appended
// again. Producers with an open transaction always stay, as do those that have written several
// batches and were seen at or after activeSince.
func (pt *ProducerTable) Trim(keep int, activeSince int64) int {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	evicted := pt.producers.trim(keep, activeSince)
	if evicted > 0 {
		pt.segments.writer.settled = false
	}
	return evicted
}

// ForgetBefore drops the sequence numbers of batches from earlier leader epochs. Those of a formerly
// mirrored partition belong to another cluster's producers, and would make a local producer with the same ID look
// like a duplicate. It keeps the producers that isOwn selects.
func (pt *ProducerTable) ForgetBefore(epoch id.LeaderEpoch, isOwn func(producerID int64) bool) {
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	epochs := pt.segments.current.Load().epochs
	isForeign := func(pid int64, b producerBatch) bool { return !isOwn(pid) && epochAt(epochs, b.last) < epoch }
	if pt.producers.forgetBatches(isForeign) {
		pt.segments.writer.settled = false
	}
}

// ProducerScan lets EncodeAt resume where it stopped. The zero value is ready. It must be
// discarded when the log is truncated.
type ProducerScan struct {
	mu    sync.Mutex
	at    id.Offset
	state producerSnapshot
}

// EncodeAt encodes, for Seed, the producer state after the batches that end below an
// offset. It returns nil if there is none. Errors are as for Read.
func (pt *ProducerTable) EncodeAt(at id.Offset, scan *ProducerScan) ([]byte, error) {
	// A replay of old batches brings back producers that have expired since, and those are dropped below.
	live := map[int64]bool{}
	for _, p := range pt.List() {
		live[p.ID] = true
	}
	if len(live) == 0 && !pt.Transactional() {
		return nil, nil
	}
	scan.mu.Lock()
	defer scan.mu.Unlock()
	s, err := pt.segments.consistently(func(v *version) (producerSnapshot, error) {
		resume := scan.state
		scan.state = producerSnapshot{} // a failed attempt leaves it partly updated
		return pt.replayer.scanProducers(v, resume, scan.at, at)
	})
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(s.producers, func(pid int64, p *producer) bool { return !live[pid] && p.open == nil })
	scan.at = at
	scan.state = s
	return s.encode(), nil
}

// Seed durably gives a log that was reset to start, and is still empty, the result of
// another log's EncodeAt(start). Other logs are unchanged. now is as for appends.
func (pt *ProducerTable) Seed(start id.Offset, state []byte, now int64) error {
	if len(state) == 0 {
		return nil
	}
	pt.segments.writer.Lock()
	defer pt.segments.writer.Unlock()
	v, err := pt.segments.writable()
	switch {
	case err != nil:
		return err
	case len(v.sealed) > 0 || v.active.base != start:
		return nil // it was not reset to start, so it has a state of its own
	case v.end != start:
		return nil // the state would lack the batches since
	case len(pt.producers.byID) > 0:
		return nil // it was seeded before
	}
	s, ok := decodeSnapshot(state)
	if !ok {
		return fmt.Errorf("%w: invalid producer state for offset %d", record.ErrCorrupt, start)
	}
	for _, p := range s.producers {
		p.lastSeen = now // the source may have had another cluster's clock
	}
	s.transactional = s.transactional || pt.producers.transactional.Load()
	err = vfs.WriteFileAtomic(pt.files.fs, segmentPath(pt.files.dir, start, producersSuffix), s.encode())
	if err != nil {
		return err
	}
	pt.producers.restore(producerSnapshot{producers: s.producers, transactional: s.transactional})
	pt.segments.writer.settled = false
	return nil
}
