package replica

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
)

// A disk can spend seconds on each read of a bad sector, and some clients repeat a failed request at once. So a
// client's read that has met an unreadable block returns the same error for a while, without accessing the disk.
// Only the same read does: one at another offset may need no bad block.

// FailedReadPause is how long the error of a client's read is repeated.
const FailedReadPause = time.Second

// ReadKind distinguishes requests that read different bytes for the same ClientRead.At.
type ReadKind int

// The kinds of reads.
const (
	ReadRecords   ReadKind = iota
	ReadCommitted          // also reads transaction indexes
	ReadByTime
)

// ClientRead identifies a read that a client or a follower outside the ISR has requested.
type ClientRead struct {
	Kind ReadKind
	At   int64 // an offset, or a timestamp for ReadByTime
}

type failedRead struct {
	until time.Duration // boot time
	err   error
}

// FailedReads holds the reads of a replica that have failed within FailedReadPause, and perhaps some older ones.
type FailedReads struct {
	env    *env.Env
	hasAny atomic.Bool // every fetch looks here, and should need no lock on a sound disk

	mu     sync.Mutex
	byRead map[ClientRead]failedRead
}

// Note remembers the error of a client's read, as Faults.Check has returned it, if an unreadable block
// has caused it.
func (s *FailedReads) Note(read ClientRead, err error) {
	if !errors.Is(err, vfs.ErrUnreadable) {
		return
	}
	now := s.env.Clock.Boot()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRead == nil {
		s.byRead = map[ClientRead]failedRead{}
	}
	maps.DeleteFunc(s.byRead, func(_ ClientRead, f failedRead) bool { return f.until <= now })
	s.byRead[read] = failedRead{until: now + FailedReadPause, err: err}
	s.hasAny.Store(true)
}

// Recent returns the error to repeat in place of a client's read, or nil.
func (s *FailedReads) Recent(read ClientRead) error {
	if !s.hasAny.Load() {
		return nil
	}
	now := s.env.Clock.Boot()
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.byRead[read]; now < f.until {
		return f.err
	}
	return nil
}

func (s *FailedReads) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byRead = nil
	s.hasAny.Store(false)
}
