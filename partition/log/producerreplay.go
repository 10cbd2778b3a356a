package log

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// rebuildProducers loads the newest usable snapshot and replays later batches. It durably removes
// snapshots beyond the log end, which would look valid once the log regrows. from is the snapshot's
// offset, and found lists the transactions aborted since. It records corruption in v, which no reader may have yet.
func (l *Log) rebuildProducers(v *view, lastSeen func(pid int64) int64) (from id.Offset, found []aborted, err error) {
	err = l.files.removeSnapshotsAbove(v.end)
	if err != nil {
		return 0, nil, err
	}
	s, from, err := l.loadProducers(v.end)
	if err != nil {
		return 0, nil, err
	}
	l.producers.noteTransactional(s.transactional)
	u := restoreUnstable(s.producers, s.ended)
	mayLackMarkers := len(u.open) > 0 && from < min(v.end, l.DeletesFrom())
	if mayLackMarkers { // they would stay open for ever, so derive all state from the records
		s.producers = producers{}
		u = &unstable{}
		from = 0
	}
	if from < v.end {
		found, err = l.replay(v, from, v.end, s.producers, u, lastSeen, l.files.recordSkips(v, u))
	}
	l.producers.replace(s.producers, u)
	return from, found, err
}

// replay applies the batches in [from, to) to ps and u, and returns what was aborted there.
func (l *Log) replay(
	v *view, from, to id.Offset, ps producers, u *unstable, lastSeen func(pid int64) int64, skip skipFunc,
) (found []aborted, err error) {
	apply := func(b record.Batch) {
		if b.BaseOffset() < from {
			return
		}
		l.producers.noteTransactional(b.IsTransactional())
		began, ended := ps.update(b, lastSeen(b.ProducerID()))
		abort := u.note(b, began, ended)
		if abort != nil {
			found = append(found, *abort)
		}
	}
	err = l.reader.headers(v, from, to, apply, skip)
	return found, err
}

// neverSeen is the lastSeen of a replay whose producers are discarded.
func neverSeen(int64) int64 { return 0 }
