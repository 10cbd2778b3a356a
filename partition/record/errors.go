// Package record validates, reads, builds and converts Kafka's record formats.
//
// The stored format is magic 2 (KIP-98). PrepareProduce up-converts older payloads, and DownConvert
// serves old fetchers. A Batch refers to bytes that the caller owns. "Unpack" means decompress.
//
// Magic 0 and 1 have no batches, but a set of messages with one record each. A wrapper is a compressed message,
// whose value is another set; other messages are plain. An entry of a segment is a message or a batch. Tight
// compression tries slower encoders on data that misses a size limit (tight.go). A position map has the
// positions of a migrated segment's entries after up-conversion, and so depends on the exact output of the
// default encoders (package upconvert).
//
// The package is pure: it has no I/O, goroutine, lock or clock. Codecs holds buffers and is not
// safe for concurrent use; callers pool it.
//
// Sources: org.apache.kafka.common.record (DefaultRecordBatch, LegacyRecord, MemoryRecordsBuilder),
// kafka.log.LogValidator.
package record

import (
	"errors"
	"fmt"
)

// Error is a sentinel error with its Kafka error code. This package's errors wrap one with details.
type Error struct {
	Code int16
	msg  string
}

func (e *Error) Error() string { return e.msg }

// Sentinel errors, named after Kafka's error codes.
var (
	ErrCorrupt                = &Error{2, "corrupt message"}
	ErrTooLarge               = &Error{10, "message too large"}
	ErrInvalidTimestamp       = &Error{32, "invalid timestamp"}
	ErrUnsupportedFormat      = &Error{43, "unsupported message format"}
	ErrUnsupportedCompression = &Error{76, "compression type not supported"}
	ErrInvalidRecord          = &Error{87, "invalid record"}
)

// Code returns the Kafka error code of an error of this package, wherever it is wrapped; ok is false for any other error.
func Code(err error) (code int16, ok bool) {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code, true
	}
	return 0, false
}

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// RecordsError identifies the invalid records of a rejected batch (KIP-467).
type RecordsError struct {
	Why     error   // what is wrong with the first; an ErrInvalidRecord or ErrInvalidTimestamp
	Indexes []int32 // in the batch, from 0
}

func (e *RecordsError) Error() string {
	return fmt.Sprintf("%v (record %d of the batch; %d more are invalid)", e.Why, e.Indexes[0], len(e.Indexes)-1)
}

func (e *RecordsError) Unwrap() error { return e.Why }

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalidRecord, fmt.Sprintf(format, args...))
}
