package partition

import (
	"errors"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Error is a sentinel error with the Kafka error code for the newest protocol version.
type Error errcode.Error

func (e *Error) Error() string { return e.Unwrap().Error() }

// Unwrap returns the same error as the internal packages declare it.
func (e *Error) Unwrap() error { return (*errcode.Error)(e) }

// Sentinel errors, named as in Kafka. The Manager's errors wrap one of these or one of package
// record; Code handles both.
var (
	ErrOffsetOutOfRange             = (*Error)(errcode.ErrOffsetOutOfRange)
	ErrUnknownTopicOrPartition      = (*Error)(errcode.ErrUnknownTopicOrPartition)
	ErrNotLeader                    = (*Error)(errcode.ErrNotLeader)
	ErrRequestTimedOut              = (*Error)(errcode.ErrRequestTimedOut)
	ErrReplicaNotAvailable          = (*Error)(errcode.ErrReplicaNotAvailable)
	ErrNotEnoughReplicas            = (*Error)(errcode.ErrNotEnoughReplicas)
	ErrNotEnoughReplicasAfterAppend = (*Error)(errcode.ErrNotEnoughReplicasAfterAppend)
	ErrInvalidRequest               = (*Error)(errcode.ErrInvalidRequest)
	ErrPolicyViolation              = (*Error)(errcode.ErrPolicyViolation)
	ErrOutOfOrderSequence           = (*Error)(errcode.ErrOutOfOrderSequence)
	ErrInvalidProducerEpoch         = (*Error)(errcode.ErrInvalidProducerEpoch)
	// ErrTransactionState: the batch's transaction is not open or does not include this partition.
	ErrTransactionState = (*Error)(errcode.ErrTransactionState)
	ErrUnknownProducer  = (*Error)(errcode.ErrUnknownProducer)
	// ErrStorage: the partition's disk failed or is full (KAFKA_STORAGE_ERROR).
	ErrStorage             = (*Error)(errcode.ErrStorage)
	ErrLogDirNotFound      = (*Error)(errcode.ErrLogDirNotFound)
	ErrFencedLeaderEpoch   = (*Error)(errcode.ErrFencedLeaderEpoch)
	ErrUnknownLeaderEpoch  = (*Error)(errcode.ErrUnknownLeaderEpoch)
	ErrStaleBrokerEpoch    = (*Error)(errcode.ErrStaleBrokerEpoch)
	ErrOffsetNotAvailable  = (*Error)(errcode.ErrOffsetNotAvailable)
	ErrUnknownTopicID      = (*Error)(errcode.ErrUnknownTopicID)
	ErrUnsupportedForFetch = (*Error)(errcode.ErrUnsupportedForFetch)
	ErrNoDownconversion    = (*Error)(errcode.ErrNoDownconversion)
	// ErrStopped: the Manager is not running any more.
	ErrStopped = errcode.ErrStopped
)

// RecordsError says which records of a batch are wrong.
type RecordsError = record.RecordsError

// IsRefusedPayload reports whether an append has failed because of its records, and would on every broker.
func IsRefusedPayload(err error) bool {
	_, isRecordError := record.Code(err)
	return isRecordError && !errors.Is(err, ErrStorage) // which may wrap the corruption of a stored batch
}

// Code returns the Kafka error code of an error of this package, package record or package log, wherever it is wrapped:
// 0 for nil, -1 (UNKNOWN_SERVER_ERROR) for anything else.
func Code(err error) int16 {
	return errcode.Code(err)
}
