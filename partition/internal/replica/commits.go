package replica

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A mirror of this cluster needs log ends that include the same transactions in every partition.
// Commits are decided in the Raft log, so it asks each leader for its end as of one Raft index.
//
// A backup asks the same (backup.go). A transaction is decided by the Raft entry that ends it, and its markers
// are written afterwards. View.MarkersDue lists the transactions whose marker a partition has yet to confirm.

// commitsKept is how long after reading a metadata index a mirror can ask for EndAt.
const commitsKept = 30 * time.Second

// commitHistory locates the commit markers that a leader wrote recently.
// It belongs to one tenure, and Replica.mu guards it. markers is in the order of their appends.
type commitHistory struct {
	since   id.Index // markers includes every commit that was decided after this entry
	markers []commitMarker
}

type commitMarker struct {
	decided id.Index // the Raft entry that committed the transaction
	offset  id.Offset
	first   id.Offset     // of its transaction's records
	written time.Duration // Boot time
}

// firstDecidedAfter returns the lowest offset of the transactions that were committed after a
// metadata index, or log.All.
func (h *commitHistory) firstDecidedAfter(index id.Index) id.Offset {
	first := log.All
	for _, m := range h.markers {
		if m.decided > index {
			first = min(first, m.first)
		}
	}
	return first
}

// record adds markers that are about to be appended, and forgets those that are too old.
func (h *commitHistory) record(markers []commitMarker, now time.Duration) {
	for len(h.markers) > 0 && now-h.markers[0].written > commitsKept {
		h.since = max(h.since, h.markers[0].decided)
		h.markers = h.markers[1:]
	}
	for _, m := range markers {
		m.written = now
		h.markers = append(h.markers, m)
	}
}

// locateCommits describes the commits among markers that are about to be appended to l. appendMu is held.
func locateCommits(v *state.View, key state.TopicIDPartition, markers []log.Marker, l *log.Log) []commitMarker {
	var commits []commitMarker
	decided := map[int64]id.Index{}
	v.MarkersDue(key, func(t *state.Transaction) bool {
		decided[t.Marker.ID] = t.Decided
		return true
	})
	at := l.LogEnd()
	for i, m := range markers {
		if m.Commit {
			_, first, _ := l.Producers().OpenTransaction(m.ProducerID)
			offset := at + id.Offset(i)
			commits = append(commits, commitMarker{decided: decided[m.ProducerID], offset: offset, first: first})
		}
	}
	return commits
}

// EndAt returns the highest committed offset below which lie exactly the commit markers that were
// decided up to a metadata index. Until they are replicated it returns ErrOffsetNotAvailable.
func (tx *Transactions) EndAt(epoch id.LeaderEpoch, index id.Index) (id.Offset, error) {
	r := tx.r
	v := r.env.View()
	if err := tx.checkKeptMarkers(v); err != nil {
		return 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.lead.leads(epoch); err != nil {
		return 0, err
	}
	return r.lead.endAt(v, index)
}

// endAt is EndAt for a caller that holds Replica.mu and has checked the leadership.
func (ld *leadership) endAt(v *state.View, index id.Index) (id.Offset, error) {
	// The log is ready once every transaction that was decided up to index has its marker.
	ready := v.Index() >= index
	v.MarkersDue(ld.meta.key(), func(t *state.Transaction) bool {
		ready = ready && t.Decided > index
		return ready
	})
	switch {
	case ld.tenure.mirrored:
		return 0, fmt.Errorf("%w: another cluster decides the transactions of %s", errcode.ErrPolicyViolation, ld.meta)
	case index < ld.tenure.commits.since:
		return 0, fmt.Errorf("%w: the leader of %s knows no commits before index %d",
			errcode.ErrOffsetOutOfRange, ld.meta, ld.tenure.commits.since)
	case !ready:
		return 0, fmt.Errorf("%w: %s lacks markers up to index %d", errcode.ErrOffsetNotAvailable, ld.meta, index)
	}
	end := ld.store.hw
	for _, m := range ld.tenure.commits.markers {
		if m.decided > index {
			end = min(end, m.offset)
		} else if m.offset >= end { // an append failed and was repeated
			return 0, fmt.Errorf("%w: the markers of %s around index %d cannot be located",
				errcode.ErrOffsetOutOfRange, ld.meta, index)
		}
	}
	return end, nil
}
