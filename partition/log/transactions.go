package log

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Marker is the control batch that ends a producer's transaction.
type Marker = record.Marker

// AppendMarker ends the producer's open transaction, if it has one, and sets its epoch, which may have risen
// (KIP-890). now is as for appends.
// Errors: ErrProducerFenced, ErrCoordinatorFenced, and those of AppendAsLeader.
func (l *Log) AppendMarker(m Marker, epoch id.LeaderEpoch, now int64) (Appended, error) {
	b, err := record.AppendMarker(nil, m)
	if err != nil {
		return Appended{}, err
	}
	return l.AppendAsLeader(b, epoch, now)
}

// OpenTransaction is a transaction that no marker has ended yet.
type OpenTransaction struct {
	ProducerID int64
	Epoch      int16
	First      id.Offset // of its records
	LastSeen   int64     // as given to the append, milliseconds
}

// openTransactions is ProducerTable.OpenTransactions.
func (ps *producerState) openTransactions() []OpenTransaction {
	var out []OpenTransaction
	for pid, p := range ps.byID {
		if p.open != nil {
			out = append(out, OpenTransaction{pid, p.epoch, p.open.first, p.lastSeen})
		}
	}
	slices.SortFunc(out, func(a, b OpenTransaction) int { return cmp.Compare(a.First, b.First) })
	return out
}

// FirstUnstable returns the last stable offset: the first offset of the oldest transaction that is
// open or whose marker is not below hw, capped at hw. It never decreases unless hw does, and does
// not block on I/O.
func (l *Log) FirstUnstable(hw id.Offset) id.Offset {
	//plant:stable-inclusive return min(hw-1, max(l.producers.unstable.first(hw), l.LogStart())) + 1
	return min(hw, max(l.producers.unstable.first(hw), l.LogStart()))
}

// openTransaction is shared by its producer's state and unstable.
type openTransaction struct {
	first id.Offset
	ended bool // guarded by unstable's mutex
}

// endedTransaction is one whose marker a high watermark may not have passed.
type endedTransaction struct{ first, marker id.Offset }

// unstable tracks the transactions that hold back the last stable offset, in amortized O(1).
//
// A transaction holds it back while it is open, and after its marker until the high watermark has passed that.
// It is then settled. The mutex guards all fields, so that fetches need not take the writer lock.
//
// Invariant: open is empty, or its first entry has not ended.
type unstable struct {
	sync.Mutex
	open []*openTransaction // by first offset; ended entries are removed lazily
	gone int                // ended entries in open
	// ended ascends in both offsets: a transaction that encloses another replaces it.
	ended []endedTransaction
}

// maxEnded bounds unstable.ended on replicas that never query the last stable offset.
const maxEnded = 1024

// note applies the result of producers.update, and returns an index entry if b is an abort.
func (u *unstable) note(b record.Batch, began, ended *openTransaction) *aborted {
	if began != nil {
		u.begin(began)
	}
	if ended == nil {
		return nil
	}
	stable := u.end(ended, b.LastOffset())
	if m, _ := b.Marker(); m.Commit {
		return nil
	}
	return &aborted{AbortedTransaction{b.ProducerID(), ended.first}, b.LastOffset(), stable}
}

func (u *unstable) begin(t *openTransaction) {
	u.Lock()
	defer u.Unlock()
	u.open = append(u.open, t)
}

// end returns what is the last stable offset once the marker is below the high watermark.
func (u *unstable) end(t *openTransaction, marker id.Offset) id.Offset {
	u.Lock()
	defer u.Unlock()
	t.ended = true
	u.gone++
	u.addEnded(endedTransaction{t.first, marker})
	for len(u.open) > 0 && u.open[0].ended {
		u.open = u.open[1:]
		u.gone = u.gone - 1
	}
	if u.gone > len(u.open)/2 {
		u.open = slices.DeleteFunc(u.open, func(t *openTransaction) bool { return t.ended })
		u.gone = 0
	}
	if len(u.open) > 0 {
		return u.open[0].first
	}
	return marker + 1
}

// addEnded needs the mutex. Earlier entries that began after e are dropped: e holds the last stable offset
// lower, and for longer.
func (u *unstable) addEnded(e endedTransaction) {
	for n := len(u.ended); n > 0 && u.ended[n-1].first >= e.first; n-- {
		u.ended = u.ended[:n-1]
	}
	u.ended = append(u.ended, e)
	if len(u.ended) > maxEnded { // merge pairs, which only delays the last stable offset
		half := u.ended[:0]
		for i := 0; i+1 < len(u.ended); i += 2 {
			half = append(half, endedTransaction{u.ended[i].first, u.ended[i+1].marker})
		}
		if len(u.ended)%2 == 1 {
			half = append(half, e)
		}
		u.ended = half
	}
}

// first is the first offset of the oldest transaction that is not settled at a high watermark, or All.
//
// It forgets the transactions that are settled, so a later call with a lower high watermark does not see them.
func (u *unstable) first(hw id.Offset) id.Offset {
	u.Lock()
	defer u.Unlock()
	for len(u.ended) > 0 && u.ended[0].marker < hw {
		u.ended = u.ended[1:]
	}
	first := All
	if len(u.open) > 0 {
		first = u.open[0].first
	}
	if len(u.ended) > 0 {
		first = min(first, u.ended[0].first)
	}
	return first
}

// oldestOpen is the first offset of the oldest open transaction, or All.
func (u *unstable) oldestOpen() id.Offset {
	u.Lock()
	defer u.Unlock()
	if len(u.open) == 0 {
		return All
	}
	return u.open[0].first
}

// restoreUnstable builds the transaction state of a producer snapshot.
func restoreUnstable(ps producers, ended []endedTransaction) *unstable {
	var open []*openTransaction
	for p := range maps.Values(ps) {
		if p.open != nil {
			open = append(open, p.open)
		}
	}
	slices.SortFunc(open, func(a, b *openTransaction) int { return cmp.Compare(a.first, b.first) })
	return &unstable{open: open, ended: ended}
}

// unsettled are the ended transactions that first still looks at.
func (u *unstable) unsettled() []endedTransaction {
	u.Lock()
	defer u.Unlock()
	return slices.Clone(u.ended)
}

// become atomically takes over the state of other, which must not be shared.
func (u *unstable) become(other *unstable) {
	u.Lock()
	defer u.Unlock()
	u.open = other.open
	u.gone = other.gone
	u.ended = other.ended
}
