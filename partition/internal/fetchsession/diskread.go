package fetchsession

import (
	"errors"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// A session reads from all of the leader's log directories. It therefore leaves each read that may
// need the disk to another goroutine, and continues with the other partitions if that is overdue.
// A later response carries the result, which the follower cannot tell from a slow network.

const (
	// readOverdue is how long a fetch waits for one read.
	readOverdue = 50 * time.Millisecond
	// maxOverdueReads bounds the memory of a session's reads in one directory. Further ones wait.
	maxOverdueReads = 4
)

// diskRead is one access to a log. Its goroutine owns the fields after done until that is closed.
type diskRead struct {
	pos  replication.Position // the result is void for any other
	tail bool                 // it compares pos.Tail instead of reading records
	done chan struct{}

	tailMatches bool
	readResult
	arena memory.Arena // holds the records
}

// readResult is the outcome of replica.ReadForFollower.
type readResult struct {
	part    replication.Response
	settled bool
	delay   time.Duration
	err     error
}

// overdueRead counts towards maxOverdueReads, without retaining the records.
type overdueRead struct {
	dir  *logdir.Dir
	done <-chan struct{}
}

// fromDisk returns a finished read for an item's position, or nil if the item must wait. The end of
// an overdue read wakes the session.
func (f *fetch) fromDisk(it *item, tail bool, access func(*diskRead)) *diskRead {
	s := f.s
	if f.by == borrowed {
		s.Wake()
		return nil
	}
	if d := it.reading; d != nil {
		if !task.Closed(d.done) {
			return nil
		}
		// A result without news is worthless, because the log may have grown since.
		hasNews := tail || d.err != nil || len(d.part.Records)+len(d.part.Producers) > 0 || d.part.Diverging.Epoch >= 0
		stillWanted := d.pos == it.pos && d.tail == tail
		it.reading = nil
		if stillWanted && hasNews {
			d.settled = false
			return d
		}
	}
	if s.overdueIn(it.r.Dir) >= maxOverdueReads {
		return nil
	}
	d := &diskRead{pos: it.pos, tail: tail, done: make(chan struct{})}
	if s.isTemporary() { // it has no later response
		access(d)
		close(d.done)
		return d
	}
	go func() {
		defer close(d.done)
		access(d)
	}()
	timer := time.NewTimer(readOverdue)
	defer timer.Stop()
	select {
	case <-d.done:
		return d
	case <-timer.C:
	}
	it.reading = d
	s.overdue = append(s.overdue, overdueRead{dir: it.r.Dir, done: d.done})
	go func() {
		<-d.done
		it.sub.Wake()
	}()
	return nil
}

// overdueIn counts the reads that are still running in a directory.
func (s *session) overdueIn(dir *logdir.Dir) (n int) {
	s.overdue = slices.DeleteFunc(s.overdue, func(d overdueRead) bool { return task.Closed(d.done) })
	for _, d := range s.overdue {
		if d.dir == dir {
			n++
		}
	}
	return n
}

// compareTail clears the Tail of a position if the log has the same batch there.
func (f *fetch) compareTail(it *item) {
	if it.pos.Tail.End == 0 {
		it.tailCompared = true
		return
	}
	d := f.fromDisk(it, true, func(d *diskRead) { d.tailMatches, d.err = replica.MatchesTail(it.r, &d.pos) })
	it.tailCompared = d != nil && d.err == nil
	if it.tailCompared && d.tailMatches {
		it.pos.Tail = replication.Tail{}
	}
}

// needsDisk reports whether reading an item may have to wait.
func (it *item) needsDisk() bool {
	if it.err != nil {
		return false
	}
	return it.reading != nil || replica.NeedsDisk(it.r, &it.pos, true)
}

// readItem returns up to left bytes of a partition, or one larger batch if it is the first. It returns
// false if the item must wait for the disk.
func (f *fetch) readItem(it *item, left int, first bool) (_ readResult, ok bool) {
	if it.err == nil && !it.tailCompared {
		f.arrive(it, f.env.Clock.Boot())
	}
	switch {
	case it.err != nil:
		return readResult{part: replication.NewResponse(it.key), err: it.err}, true
	case !it.tailCompared:
		return readResult{}, false
	case it.reading == nil && !replica.NeedsDisk(it.r, &it.pos, left > 0 || first):
		// The records may leave the cache before they are read.
		if res := f.readAt(it, &it.pos, nil, left, first); !errors.Is(res.err, log.ErrNotCached) {
			return res, true
		}
	}
	d := f.fromDisk(it, false, func(d *diskRead) { d.readResult = f.readAt(it, &d.pos, &d.arena, left, first) })
	if d == nil {
		return readResult{}, false
	}
	if !first && len(d.part.Records) > max(left, 0) { // it was read for a response with more space
		it.reading = d
		return readResult{}, false
	}
	f.Arena.Take(&d.arena)
	return d.readResult, true
}

// readAt reads from the disk into arena, or only from the cache if that is nil. It uses only constant fields of the
// fetch and the item, because it may outlast both.
func (f *fetch) readAt(it *item, pos *replication.Position, arena *memory.Arena, left int, first bool) readResult {
	f.env.Activity.CountTopic(it.r.ID.Topic, activity.Fetches, 1)
	from := f.FollowerFetch
	from.Arena, from.CachedOnly = arena, arena == nil
	res := readResult{part: replication.NewResponse(it.key)}
	res.settled, res.err = it.r.ReadForFollower(&from, pos, &res.part, left, first, &res.delay)
	return res
}
