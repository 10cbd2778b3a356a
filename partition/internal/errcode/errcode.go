// Package errcode defines the errors of package partition and their Kafka error codes.
package errcode

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Error is a sentinel error with a Kafka error code.
type Error struct {
	Code int16
	msg  string
}

func (e *Error) Error() string { return e.msg }

// FromSource returns the error of a forwarded write. Its code may be any of the source's.
func FromSource(code int16, text string) error { return &Error{code, text} }

// Package partition exports and documents these.
var (
	ErrOffsetOutOfRange             = &Error{1, "offset out of range"}
	ErrUnknownTopicOrPartition      = &Error{3, "unknown topic or partition"}
	ErrNotLeader                    = &Error{6, "this broker is not the partition leader"}
	ErrRequestTimedOut              = &Error{7, "request timed out"}
	ErrReplicaNotAvailable          = &Error{9, "replica is not available on this broker"}
	ErrNotEnoughReplicas            = &Error{19, "fewer in-sync replicas than min.insync.replicas"}
	ErrNotEnoughReplicasAfterAppend = &Error{20, "appended, but fewer in-sync replicas than min.insync.replicas"}
	ErrNoDownconversion             = &Error{35, "the Fetch version requires an older message format"}
	ErrInvalidRequest               = &Error{42, "invalid request"}
	ErrPolicyViolation              = &Error{44, "request violates the topic's policy"}
	ErrOutOfOrderSequence           = &Error{45, "out of order sequence number"}
	ErrInvalidProducerEpoch         = &Error{47, "producer epoch is fenced"}
	ErrTransactionState             = &Error{48, "invalid transaction state"}
	ErrUnknownProducer              = &Error{49, "producer ID does not match the transactional ID"}
	ErrStorage                      = &Error{56, "disk error"}
	ErrLogDirNotFound               = &Error{57, "directory is not listed in log.dirs"}
	ErrFencedLeaderEpoch            = &Error{74, "leader epoch is older than the leader's"}
	ErrUnknownLeaderEpoch           = &Error{75, "leader epoch is newer than the leader's"}
	ErrStaleBrokerEpoch             = &Error{77, "stale broker epoch"}
	ErrOffsetNotAvailable           = &Error{78, "offsets are not yet available after a leader change"}
	ErrUnknownTopicID               = &Error{100, "unknown topic ID"}
	ErrUnsupportedForFetch          = &Error{76, "zstd requires Fetch v10 or later"}
	ErrStopped                      = errors.New("partition manager is stopped")
	ErrNoResponse                   = errors.New("the broker has not responded")
)

const (
	codeNone    int16 = 0
	codeUnknown int16 = -1
)

// Code returns the Kafka error code of an error of this package, package record or package log, wherever it is wrapped:
// 0 for nil, -1 (UNKNOWN_SERVER_ERROR) for anything else.
func Code(err error) int16 {
	if err == nil {
		return codeNone
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	if c, ok := record.Code(err); ok {
		return c
	}
	return codeUnknown
}

// FromLog wraps an error of package log in the matching sentinel.
func FromLog(err error) error {
	var corrupt *log.CorruptError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &corrupt):
		return fmt.Errorf("%w: %w", ErrStorage, err) // our disk, not the client's batch
	case errors.Is(err, log.ErrOffsetOutOfRange):
		return fmt.Errorf("%w: %w", ErrOffsetOutOfRange, err)
	case errors.Is(err, log.ErrOutOfOrderSequence):
		return fmt.Errorf("%w: %w", ErrOutOfOrderSequence, err)
	case errors.Is(err, log.ErrProducerFenced):
		return fmt.Errorf("%w: %w", ErrInvalidProducerEpoch, err)
	case errors.Is(err, log.ErrTransactionState):
		return fmt.Errorf("%w: %w", ErrTransactionState, err)
	case errors.Is(err, log.ErrClosed), errors.Is(err, log.ErrStaleEpoch):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	if _, ok := record.Code(err); ok {
		return err
	}
	return fmt.Errorf("%w: %w", ErrStorage, err)
}
