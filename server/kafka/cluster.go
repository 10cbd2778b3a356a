package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// node is a broker's advertised endpoint on one listener.
type node struct {
	id   id.BrokerID
	host string
	port int32
	rack *string
}

// nodeOf returns a broker's endpoint for a listener. It falls back to the first endpoint, so that
// nodes may name their listeners differently.
func nodeOf(b *state.Broker, listener string) (node, bool) {
	e, ok := b.Endpoint(listener)
	if !ok {
		if len(b.Endpoints) == 0 {
			return node{}, false
		}
		e = b.Endpoints[0]
	}
	n := node{id: b.ID, host: e.Host, port: e.Port}
	if b.Rack != "" {
		n.rack = &b.Rack
	}
	return n, true
}

// usable says that clients may be sent to a broker: it is live and has its znode, so that Metadata
// and /brokers/ids agree.
func usable(b *state.Broker) bool { return b.Liveness == state.Live && b.Visible }

// nodes returns the brokers that clients may use, in ascending id. If there is none, it returns
// those that still have a znode: old clients loop without pause on an empty list.
func nodes(v *state.View, listener string) []node {
	var out, shown []node
	v.Brokers(func(b *state.Broker) bool {
		n, ok := nodeOf(b, listener)
		switch {
		case ok && usable(b):
			out = append(out, n)
		case ok && b.Visible:
			shown = append(shown, n)
		}
		return true
	})
	if len(out) == 0 {
		return shown
	}
	return out
}

// fencedNodes returns the brokers that are registered but not usable, sorted by ID.
func fencedNodes(v *state.View, listener string) []node {
	var out []node
	v.Brokers(func(b *state.Broker) bool {
		if n, ok := nodeOf(b, listener); ok && !usable(b) && b.Liveness != state.Unregistered {
			out = append(out, n)
		}
		return true
	})
	return out
}

// controller returns the broker on the Raft leader, if clients can reach it.
func controller(v *state.View, listener string) (node, bool) {
	c, _ := v.Controller()
	b, ok := v.Broker(c)
	if !ok || !usable(b) {
		return node{id: id.NoBroker, port: -1}, false
	}
	return nodeOf(b, listener)
}

// Operations that Kafka reports for a resource when nothing is forbidden, as bits (KIP-430;
// AclOperation's codes).
const (
	notAsked         = -1 << 31
	topicOperations  = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	brokerOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

func operations(asked bool, ops int32) int32 {
	if asked {
		return ops
	}
	return notAsked
}

// Bounds and default for the client's timeout on a metadata command.
const (
	minCommandWait     = time.Second
	maxCommandWait     = time.Minute
	defaultCommandWait = 15 * time.Second
)

func commandWait(timeoutMs int32) time.Duration {
	if timeoutMs <= 0 {
		return defaultCommandWait
	}
	return min(max(time.Duration(timeoutMs)*time.Millisecond, minCommandWait), maxCommandWait)
}

// propose puts a command into the log for a client that waits at most timeoutMs (0 or less: the default).
func (b *broker) propose(ctx context.Context, timeoutMs int32, cmd *statepb.Command) (*statepb.Result, error) {
	if ctx.Err() != nil { // a disconnected client's commands would otherwise pile up
		return nil, fmt.Errorf("the metadata change was not submitted: %w", context.Cause(ctx))
	}
	if why := b.full(ctx, b.deps.Views.View(), cmd); why != "" {
		return &statepb.Result{Code: statepb.Code_INVALID, Text: why}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, commandWait(timeoutMs))
	defer cancel()
	return b.deps.Proposer.Propose(ctx, cmd)
}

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
