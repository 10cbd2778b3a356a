package replica

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// faults owns a replica's disk errors. Replica.mu guards it, and failure.go drives it.
//
// Invariants: failure is set from a fatal error until the log is opened again. A write error counts
// until retryAt, or until a write succeeds.
type faults struct {
	failure  error
	writeErr error         // last write error other than a full disk
	retryAt  time.Duration // Boot time to reopen a failed log, or to log a write error again
}

func (f *faults) failed(cause error, retryAt time.Duration) {
	f.failure = cause
	f.retryAt = retryAt
}

func (f *faults) reopened() { f.failure = nil }

// rejectedWrite records a write error that left the log intact. known means that an earlier one
// still counts, and logged that one was logged within the retry interval.
func (f *faults) rejectedWrite(err error, now, retry time.Duration) (known, logged bool) {
	logged = now < f.retryAt
	known = logged && f.writeErr != nil
	if !logged {
		f.retryAt = now + retry
	}
	f.writeErr = err
	return known, logged
}

func (f *faults) wrote() { f.writeErr = nil }

// writeFailed reports whether the last write failed recently. It reads the clock only after an error.
func (f *faults) writeFailed(c clock.Clock) bool { return f.writeErr != nil && c.Boot() < f.retryAt }
