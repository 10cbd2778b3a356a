package replica

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/vfs"
)

// A disk can spend seconds on each read of a bad sector, and some clients repeat a failed request at once. So a
// client's read that has met an unreadable block returns the same error for a while, without accessing the disk.
//
// A client could avoid that by varying its offset. While maxFailedReads errors are being repeated, the reads
// between the lowest and the highest that have ever failed therefore fail too. That range may include intact
// batches, so it is not used otherwise.

const (
	// FailedReadPause is how long the error of a client's read is repeated.
	FailedReadPause = time.Second
	maxFailedReads  = 8
)

// ReadKind distinguishes requests that read different bytes for the same ClientRead.At.
type ReadKind int

// The kinds of reads.
const (
	ReadRecords   ReadKind = iota
	ReadCommitted          // also reads transaction indexes
	ReadByTime
	readKinds
)

// ClientRead identifies a read that a client has requested.
type ClientRead struct {
	Kind ReadKind
	At   int64 // an offset, or a timestamp for ReadByTime
}

type failedRead struct {
	at    int64
	until time.Duration // boot time
	err   error
}

// readFailures describes the failed reads of one kind. A value is never modified.
type readFailures struct {
	latest          []failedRead // oldest first; at least one, and at most maxFailedReads
	lowest, highest int64
}

// with accepts a nil receiver.
func (s *readFailures) with(f failedRead) *readFailures {
	if s == nil {
		return &readFailures{latest: []failedRead{f}, lowest: f.at, highest: f.at}
	}
	next := &readFailures{lowest: min(s.lowest, f.at), highest: max(s.highest, f.at)}
	for _, earlier := range s.latest {
		if earlier.at != f.at {
			next.latest = append(next.latest, earlier)
		}
	}
	next.latest = append(next.latest, f)
	next.latest = next.latest[max(0, len(next.latest)-maxFailedReads):]
	return next
}

// errorFor returns the error to repeat for a read, or nil.
func (s *readFailures) errorFor(at int64, now time.Duration) error {
	for _, f := range s.latest {
		if f.at == at && now < f.until {
			return f.err
		}
	}
	oldest := s.latest[0]
	tooMany := len(s.latest) == maxFailedReads && now < oldest.until
	if tooMany && s.lowest <= at && at <= s.highest {
		return oldest.err
	}
	return nil
}

// failedReads holds a replica's failed reads. Readers take no lock, because every fetch looks here.
type failedReads struct {
	writing sync.Mutex
	byKind  [readKinds]atomic.Pointer[readFailures]
}

func (s *failedReads) add(kind ReadKind, f failedRead) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.byKind[kind].Store(s.byKind[kind].Load().with(f))
}

func (s *failedReads) forget() {
	s.writing.Lock()
	defer s.writing.Unlock()
	for kind := range s.byKind {
		s.byKind[kind].Store(nil)
	}
}

// RecentReadError returns the error to repeat in place of a client's read, or nil.
func (r *Replica) RecentReadError(read ClientRead) error {
	failures := r.failedReads.byKind[read.Kind].Load()
	if failures == nil {
		return nil
	}
	return failures.errorFor(read.At, r.env.Clock.Boot())
}

// NoteReadError remembers the error of a client's read, as CheckError has returned it, if an unreadable block
// has caused it.
func (r *Replica) NoteReadError(read ClientRead, err error) {
	if errors.Is(err, vfs.ErrUnreadable) {
		r.failedReads.add(read.Kind, failedRead{at: read.At, until: r.env.Clock.Boot() + FailedReadPause, err: err})
	}
}
