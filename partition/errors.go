package partition

import (
	"errors"

	"github.com/barnabas-mq/barnabas/partition/internal/errcode"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Sentinel errors, named as in Kafka. The Manager's errors wrap one of these or one of package
// record; Code handles both.
var (
	ErrOffsetOutOfRange             = errcode.ErrOffsetOutOfRange
	ErrUnknownTopicOrPartition      = errcode.ErrUnknownTopicOrPartition
	ErrNotLeader                    = errcode.ErrNotLeader
	ErrRequestTimedOut              = errcode.ErrRequestTimedOut
	ErrReplicaNotAvailable          = errcode.ErrReplicaNotAvailable
	ErrNotEnoughReplicas            = errcode.ErrNotEnoughReplicas
	ErrNotEnoughReplicasAfterAppend = errcode.ErrNotEnoughReplicasAfterAppend
	ErrInvalidRequest               = errcode.ErrInvalidRequest
	ErrPolicyViolation              = errcode.ErrPolicyViolation
	ErrOutOfOrderSequence           = errcode.ErrOutOfOrderSequence
	ErrInvalidProducerEpoch         = errcode.ErrInvalidProducerEpoch
	// ErrTransactionState: the batch's transaction is not open or does not include this partition.
	ErrTransactionState = errcode.ErrTransactionState
	ErrUnknownProducer  = errcode.ErrUnknownProducer
	// ErrStorage: the partition's disk failed or is full (KAFKA_STORAGE_ERROR).
	ErrStorage             = errcode.ErrStorage
	ErrLogDirNotFound      = errcode.ErrLogDirNotFound
	ErrFencedLeaderEpoch   = errcode.ErrFencedLeaderEpoch
	ErrUnknownLeaderEpoch  = errcode.ErrUnknownLeaderEpoch
	ErrStaleBrokerEpoch    = errcode.ErrStaleBrokerEpoch
	ErrOffsetNotAvailable  = errcode.ErrOffsetNotAvailable
	ErrUnknownTopicID      = errcode.ErrUnknownTopicID
	ErrUnsupportedForFetch = errcode.ErrUnsupportedForFetch
	ErrNoDownconversion    = errcode.ErrNoDownconversion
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
