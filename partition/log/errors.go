package log

import (
	"errors"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Sentinel errors, for errors.Is. I/O errors are wrapped without translation, except unreadable blocks.
var (
	// ErrClosed: the log was closed or deleted.
	ErrClosed = errors.New("log is closed")
	// ErrFailed: a sync or repair failed, so the state on disk is unknown. Writes are rejected
	// until the log is reopened; reads continue.
	ErrFailed = errors.New("log failed and must be reopened")
	// ErrOffsetOutOfRange: below the log start or above the log end (Kafka error 1).
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrOutOfOrderSequence: a sequence number is not the expected one (Kafka error 45). This
	// includes old sequences that are no longer cached: they may be new records from a client that
	// restarted at 0, and clients treat error 46 (duplicate) as success.
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrProducerFenced: a newer instance of the producer has written (Kafka error 47, INVALID_PRODUCER_EPOCH).
	ErrProducerFenced = errors.New("producer epoch is fenced")
	// ErrTransactionState: a producer with an open transaction sent records outside of it (Kafka error 48,
	// INVALID_TXN_STATE).
	ErrTransactionState = errors.New("invalid transaction state")
	// ErrCoordinatorFenced: a marker of an older transaction coordinator (Kafka error 52).
	ErrCoordinatorFenced = errors.New("transaction coordinator is fenced")
	// ErrStaleEpoch: a leader epoch older than one in the log.
	ErrStaleEpoch = errors.New("stale leader epoch")
	// ErrNotContiguous: replicated batches do not begin at the log end.
	ErrNotContiguous = errors.New("batches are not contiguous with the log")
	// ErrTopicMismatch: the directory belongs to another topic id.
	ErrTopicMismatch = errors.New("directory belongs to another topic")
	// ErrNoTopicID: partition.metadata names no topic.
	ErrNoTopicID = errors.New("the file contains no topic ID")
)

// CorruptError reports bit rot, an unreadable block or a truncated file. It matches record.ErrCorrupt and is
// never returned with data. The replica should be taken out of service, truncated to Offset and refetched.
type CorruptError struct {
	Dir      string
	Segment  id.Offset // base offset of the segment
	Position int64     // byte position in its .log file, or -1
	Offset   id.Offset // first offset that cannot be read
	Cause    error
}

// unknownPosition is the Position of corruption that is known only by its offset.
const unknownPosition = -1

func (e *CorruptError) Error() string {
	if e.Position == unknownPosition {
		return fmt.Sprintf("%s: segment %d is corrupt at offset %d: %v", e.Dir, e.Segment, e.Offset, e.Cause)
	}
	return fmt.Sprintf("%s: segment %d is corrupt at byte %d (offset %d): %v",
		e.Dir, e.Segment, e.Position, e.Offset, e.Cause)
}

// Unwrap returns the cause.
func (e *CorruptError) Unwrap() error { return e.Cause }

// Is makes every CorruptError a record.ErrCorrupt.
func (e *CorruptError) Is(target error) bool { return target == record.ErrCorrupt }
