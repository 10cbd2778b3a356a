package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var writeTxnMarkersAPI = deduplicated(
	register(27, 2, (*handlers).writeTxnMarkers, writeTxnMarkersRule).frames(listFrames),
	func(req *kmsg.WriteTxnMarkersRequest) {
		req.Markers = distinct(req.Markers, func(m *kmsg.WriteTxnMarkersRequestMarker) int64 { return m.ProducerID })
		for i := range req.Markers {
			m := &req.Markers[i]
			m.Topics = distinctPartitions(
				m.Topics,
				func(t *kmsg.WriteTxnMarkersRequestMarkerTopic) (string, *[]int32) { return t.Topic, &t.Partitions },
				func(n *int32) int32 { return *n },
			)
		}
	},
)

var writeTxnMarkersRule = wholeRequest(func(a *aclChecker, _ *kmsg.WriteTxnMarkersRequest) int16 {
	if a.can(onCluster(acl.ClusterAction)) {
		return 0
	}
	return a.refuses(onCluster(acl.Alter))
}, func(r *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse, code int16) {
	for i := range r.Markers {
		out := kmsg.NewWriteTxnMarkersResponseMarker()
		out.ProducerID = r.Markers[i].ProducerID
		for _, t := range r.Markers[i].Topics {
			ot := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				ot.Partitions = append(ot.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: code})
			}
			out.Topics = append(out.Topics, ot)
		}
		resp.Markers = append(resp.Markers, out)
	}
})

// writeTxnMarkers is how operators abort a transaction (kafka-transactions.sh abort). Brokers need
// no such request here: they learn from the metadata which markers to write. An open transaction is
// aborted in all its partitions, not only in those named.
func (h *transactionHandlers) writeTxnMarkers(ctx context.Context, _ *call, req *kmsg.WriteTxnMarkersRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	open := map[int64]*state.Transaction{} // by producer
	h.deps.Views.View().UnfinishedTransactions(func(t *state.Transaction) bool {
		if t.Phase == state.Ongoing {
			open[t.Producer.ID] = t
		}
		return true
	})
	hanging := h.abortHanging(ctx, req, open)
	resp.Markers = make([]kmsg.WriteTxnMarkersResponseMarker, len(req.Markers))
	each(len(req.Markers), func(i int) {
		m := &req.Markers[i]
		out := kmsg.NewWriteTxnMarkersResponseMarker()
		out.ProducerID = m.ProducerID
		t := open[m.ProducerID]
		code := int16(0)
		switch {
		case m.Committed: // only the producer may commit
			code = kerr.InvalidTxnState.Code
		case t == nil: // the per-partition codes are in hanging
		case m.ProducerEpoch < t.Producer.Epoch:
			code = kerr.InvalidProducerEpoch.Code
		default:
			if f := h.abort(ctx, t); f != nil {
				code = f.code
			}
		}
		for _, in := range m.Topics {
			ot := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			ot.Topic = in.Topic
			for _, n := range in.Partitions {
				op := kmsg.NewWriteTxnMarkersResponseMarkerTopicPartition()
				op.Partition, op.ErrorCode = n, code
				if t == nil && !m.Committed {
					op.ErrorCode = hanging[id.TopicPartition{Topic: in.Topic, Partition: n}]
				}
				ot.Partitions = append(ot.Partitions, op)
			}
			out.Topics = append(out.Topics, ot)
		}
		resp.Markers[i] = out
	})
	return resp
}

// abortHanging handles markers for producers with no open transaction in the metadata, by aborting
// the hanging transactions in their partitions. Each partition is processed once.
func (h *transactionHandlers) abortHanging(
	ctx context.Context,
	req *kmsg.WriteTxnMarkersRequest,
	open map[int64]*state.Transaction,
) map[id.TopicPartition]int16 {
	codes := map[id.TopicPartition]int16{}
	var in []id.TopicPartition
	for i := range req.Markers {
		m := &req.Markers[i]
		if m.Committed || open[m.ProducerID] != nil {
			continue
		}
		for _, t := range m.Topics {
			for _, n := range t.Partitions {
				tp := id.TopicPartition{Topic: t.Topic, Partition: n}
				if _, known := codes[tp]; !known {
					codes[tp] = 0
					in = append(in, tp)
				}
			}
		}
	}
	if len(in) > 0 {
		wasOpen := make([]int, len(in))
		for i, tp := range in {
			wasOpen[i] = h.openTransactionsIn(tp)
		}
		aborted := partitionChanges{}
		for i, err := range h.deps.Partitions.AbortHanging(ctx, in) {
			codes[in[i]] = codeOf(err)
			if open := h.openTransactionsIn(in[i]); err == nil && open < wasOpen[i] {
				aborted.add(in[i].Topic, in[i].Partition, fmt.Sprint(wasOpen[i], " open"), fmt.Sprint(open, " open"))
			}
		}
		h.recordChanges(ctx, aborted.as("abort hanging transactions")...)
	}
	return codes
}

// openTransactionsIn returns 0 for a partition that this broker does not lead.
func (h *transactionHandlers) openTransactionsIn(tp id.TopicPartition) (open int) {
	producers, _ := h.deps.Partitions.Producers(tp.Topic, tp.Partition) // AbortHanging reports the same error
	for _, p := range producers {
		if p.TransactionStart >= 0 {
			open++
		}
	}
	return open
}

// abort aborts an open transaction, fences its producer and waits for the markers, which unblock
// read_committed consumers.
func (h *transactionHandlers) abort(ctx context.Context, t *state.Transaction) *fault {
	r, err := h.transact(ctx, t.ID, t.Abort())
	// false selects INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.
	if f := transactionFault(r, err, false); f != nil {
		return f
	}
	written := h.awaitTransaction(ctx, t.ID, transactionWait, func(t *state.Transaction) bool { return !t.MarkersMissing() })
	if !written {
		return faultOf(kerr.RequestTimedOut,
			"the transaction is aborted, but its marker is not yet written to a partition that has no leader")
	}
	return nil
}
