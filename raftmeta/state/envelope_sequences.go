package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// MaxUnseenResults bounds the kept results of a sequence: a proposer has at most as many
// commands in flight.
const MaxUnseenResults = 8192

// sequence deduplicates the commands of one broker epoch. Invariant: len(results) == last-seen.
type sequence struct {
	broker  id.BrokerID
	last    uint64            // highest applied seq
	seen    uint64            // results up to here are dropped
	results []*statepb.Result // of seen+1..last
}

// forget drops the results that the proposer has acknowledged.
func (l *sequence) forget(seen uint64) {
	if seen > l.last {
		seen = l.last
	}
	if seen <= l.seen {
		return
	}
	n := seen - l.seen
	clear(l.results[:n]) // the backing array must not pin them
	l.results = l.results[n:]
	l.seen = seen
}

// SequenceResult returns a command's retained result, for a proposer that skipped its entry by
// restoring a snapshot. settled means that it was applied, and r is then nil if the proposer has
// already acknowledged it. ended means that the sequence no longer exists.
func (s *State) SequenceResult(sequenceID, seq uint64) (r *statepb.Result, settled, ended bool) {
	l, ok := s.sequences[sequenceID]
	switch {
	case !ok:
		return nil, false, true
	case seq > l.last:
		return nil, false, false
	case seq <= l.seen:
		return nil, true, false
	}
	return l.results[seq-l.seen-1], true, false
}

// SequenceLast returns the last applied number of a sequence, and whether the sequence exists.
func (s *State) SequenceLast(sequenceID uint64) (last uint64, ok bool) {
	l, ok := s.sequences[sequenceID]
	if !ok {
		return 0, false
	}
	return l.last, true
}

// withoutRowStats returns r as builds below KeptStatLevel produce it, without modifying r. Retained
// results are replicated state, so they must match.
func withoutRowStats(c *statepb.Command, r *statepb.Result) *statepb.Result {
	parts := c.GetMulti().GetParts()
	if r.Code != statepb.Code_OK || !returnsRowStat(c) && !slices.ContainsFunc(parts, returnsRowStat) {
		return r
	}
	r = proto.Clone(r).(*statepb.Result)
	r.Stat = nil
	for i, part := range parts {
		if returnsRowStat(part) {
			r.Parts[i].Stat = nil
		}
	}
	return r
}

func returnsRowStat(c *statepb.Command) bool {
	return c.GetCreateTopic() != nil || c.GetCreatePartitions() != nil || c.GetSetConfig() != nil
}

func (s *State) beginSequence(epoch id.BrokerEpoch, b id.BrokerID) {
	s.sequences[uint64(epoch)] = &sequence{broker: b}
}

// endSequence makes Apply reject every later command of a broker epoch.
func (s *State) endSequence(epoch id.BrokerEpoch) {
	delete(s.sequences, uint64(epoch))
}

func (s *State) hasSequence(epoch id.BrokerEpoch) bool {
	return s.sequences[uint64(epoch)] != nil
}
