package mirror

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Kafka can show the offsets that a transaction committed before it has written the transaction's markers. A
// failover to such a state would skip input whose output is not committed. An inexact sample is therefore
// settled only when the last stable offsets have passed sample.outputs, the high watermarks that were read
// right after its group offsets. Until then, a candidate combines its log ends with the offsets of the last
// settled sample.

const (
	// maxCandidates and maxCandidateBytes, in encoded size, bound a history.
	maxCandidates     = 256
	maxCandidateBytes = 16 << 20
	// settleTimeout is when a transaction that is still open at a Kafka source is taken not to have
	// committed before a sample. A hanging transaction would otherwise hold all offsets back.
	settleTimeout = time.Minute
)

// history holds the candidates for a mirror's next checkpoint, on the controller only.
type history struct {
	// choosing is held from choosing a candidate until it is stored. A newer checkpoint would let the
	// copy delete what a failover's choice needs.
	choosing sync.Mutex

	mu         sync.Mutex
	candidates []*statepb.MirrorCheckpoint // oldest first; never modified
	// Of inexact samples, settled is the last whose offsets are safe to use, and settling the next.
	settled, settling *sample
}

// add takes a sample that has a checkpoint. first means that the mirror has none stored.
func (h *history) add(s *sample, first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := s.checkpoint
	if n := len(h.candidates); n > 0 && c.TimeMs < h.candidates[n-1].TimeMs && c.Zxid <= h.candidates[n-1].Zxid {
		return // a failover has read the source meanwhile
	}
	switch {
	// An exact sample settles itself, and so does one without open transactions. A mirror that has no
	// checkpoint yet accepts its first sample unsettled.
	case s.settledBy(s), h.settled == nil && first:
		h.settled, h.settling = s, nil
	// A sample that is settling is kept until it has settled, since on a busy source each newer one would be
	// unsettled too.
	case h.settling == nil:
		h.settling = s
	case h.settling.settledBy(s):
		h.settled, h.settling = h.settling, s
	}
	if h.settled == nil {
		return
	}
	if h.settled != s {
		c = withOffsetsOf(c, h.settled)
	}
	h.candidates = append(h.candidates, c)
	// thin never drops the oldest or the newest candidate, so the limit leaves some between them.
	for limit := min(max(maxCandidateBytes/(proto.Size(c)+1), 4), maxCandidates); len(h.candidates) > limit; {
		h.thin()
	}
}

// settledBy reports whether a sample includes the markers of all transactions that s's offsets depend on.
func (s *sample) settledBy(later *sample) bool {
	for tp, end := range s.outputs {
		if stable, ok := later.stable[tp]; ok && stable < end {
			return later.began.Sub(s.began) > settleTimeout
		}
	}
	return true
}

// withOffsetsOf combines log ends with an earlier sample's offsets, and the log starts that those need.
func withOffsetsOf(ends *statepb.MirrorCheckpoint, earlier *sample) *statepb.MirrorCheckpoint {
	c := proto.CloneOf(ends)
	c.Groups, c.Zxid = earlier.checkpoint.Groups, earlier.checkpoint.Zxid
	for _, t := range c.Topics {
		for n, p := range t.Partitions {
			if start, ok := earlier.starts[id.TopicPartition{Topic: t.Name, Partition: int32(n)}]; ok {
				p.Start = start
			}
		}
	}
	return c
}

// thin drops the candidate whose neighbours are closest in time, so that the rest stay evenly spread.
func (h *history) thin() {
	span := func(i int) int64 { return h.candidates[i+1].TimeMs - h.candidates[i-1].TimeMs }
	drop := 1
	for i := 2; i < len(h.candidates)-1; i++ {
		if span(i) <= span(drop) {
			drop = i
		}
	}
	h.candidates = slices.Delete(h.candidates, drop, drop+1)
}

// latest returns the newest candidate that the copy contains, and the one after it. Either may be nil.
func (h *history) latest(copied *copyState) (reached, next *statepb.MirrorCheckpoint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range slices.Backward(h.candidates) {
		if copied.contains(c) {
			return c, next
		}
		next = c
	}
	return nil, next
}

// dropBefore forgets the candidates that a stored checkpoint no longer protects from deletion.
func (h *history) dropBefore(c *statepb.MirrorCheckpoint) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.candidates = slices.DeleteFunc(h.candidates, func(old *statepb.MirrorCheckpoint) bool { return old.TimeMs < c.TimeMs })
}
