package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// fault is a Kafka error code with a message.
type fault struct {
	code int16
	text string
}

func (f *fault) Error() string { return f.text }

// codeAndMessage returns the response fields for f. A nil fault means success.
func (f *fault) codeAndMessage() (int16, *string) {
	if f == nil {
		return 0, nil
	}
	return f.code, f.message()
}

func (f *fault) message() *string {
	if f == nil || f.text == "" {
		return nil
	}
	return &f.text
}

func faultOf(e *kerr.Error, text string) *fault {
	if text == "" {
		text = e.Description
	}
	return &fault{e.Code, text}
}

// codes maps command results to Kafka errors. An unmapped result is a bug, and becomes
// UNKNOWN_SERVER_ERROR.
var codes = map[statepb.Code]*kerr.Error{
	statepb.Code_INVALID:               kerr.InvalidRequest,
	statepb.Code_TOPIC_EXISTS:          kerr.TopicAlreadyExists,
	statepb.Code_UNKNOWN_TOPIC:         kerr.UnknownTopicOrPartition,
	statepb.Code_UNKNOWN_PARTITION:     kerr.UnknownTopicOrPartition,
	statepb.Code_UNKNOWN_BROKER:        kerr.InvalidReplicaAssignment,
	statepb.Code_TOO_MANY_PARTITIONS:   kerr.PolicyViolation,
	statepb.Code_TOPIC_MIRRORED:        kerr.InvalidTopicException,
	statepb.Code_NO_REASSIGNMENT:       kerr.NoReassignmentInProgress,
	statepb.Code_STALE:                 kerr.InvalidRequest,
	statepb.Code_NOT_BOOTSTRAPPED:      kerr.NotController,
	statepb.Code_STALE_BROKER_EPOCH:    kerr.NotController,
	statepb.Code_OUT_OF_ORDER_SEQUENCE: kerr.NotController,
	statepb.Code_STALE_TERM:            kerr.NotController,

	statepb.Code_UNKNOWN_GROUP:         kerr.GroupIDNotFound,
	statepb.Code_UNKNOWN_MEMBER:        kerr.UnknownMemberID,
	statepb.Code_ILLEGAL_GENERATION:    kerr.IllegalGeneration,
	statepb.Code_REBALANCE_IN_PROGRESS: kerr.RebalanceInProgress,
	statepb.Code_FENCED_INSTANCE:       kerr.FencedInstanceID,
	statepb.Code_STALE_EPOCH:           kerr.StaleMemberEpoch,
	statepb.Code_OLD_REQUEST:           kerr.UnsupportedVersion,

	statepb.Code_LEVEL:             kerr.UnsupportedVersion,
	statepb.Code_PRODUCER_FENCED:   kerr.ProducerFenced,
	statepb.Code_UNKNOWN_PRODUCER:  kerr.InvalidProducerIDMapping,
	statepb.Code_TRANSACTION_STATE: kerr.InvalidTxnState,
	statepb.Code_MARKERS_MISSING:   kerr.ConcurrentTransactions,
}

// resultFault converts the outcome of propose to a fault, or nil on success. A non-nil err means an
// unknown outcome, so it becomes the retriable REQUEST_TIMED_OUT.
func resultFault(r *statepb.Result, err error) *fault {
	if err != nil {
		why := "the metadata change timed out and may still be applied"
		if !errors.Is(err, context.DeadlineExceeded) {
			why = "the outcome of the metadata change is unknown: " + err.Error()
		}
		return &fault{kerr.RequestTimedOut.Code, why}
	}
	if r.GetCode() == statepb.Code_OK {
		return nil
	}
	e, ok := codes[r.Code]
	if !ok {
		e = kerr.UnknownServerError
	}
	return faultOf(e, r.Text)
}
