package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var describeTopicPartitionsAPI = deduplicated(
	register(75, 0, (*handlers).describeTopicPartitions, describeTopicPartitionsRule).frames(listFrames),
	func(req *kmsg.DescribeTopicPartitionsRequest) {
		req.Topics = distinct(req.Topics, func(t *kmsg.DescribeTopicPartitionsRequestTopic) string { return t.Topic })
	},
)

// maxDescribed is max.request.partition.size.limit: how many partitions one answer has at most.
const maxDescribed = 2000

// describeTopicPartitions returns one page of the requested topics, or of all topics, in name order
// (KIP-966). A truncated response has a cursor.
func (h *topicHandlers) describeTopicPartitions(ctx context.Context, _ *call, req *kmsg.DescribeTopicPartitionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	h.awaitLease(ctx)
	v := h.deps.Views.View()
	all := len(req.Topics) == 0
	names := make([]string, 0, len(req.Topics))
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if all {
		v.Topics(func(t *state.Topic) bool { names = append(names, t.Name); return true })
	}
	from := kmsg.DescribeTopicPartitionsRequestCursor{}
	if req.Cursor != nil {
		from = *req.Cursor
		if from.Partition < 0 || !all && !slices.Contains(names, from.Topic) {
			for _, name := range names {
				resp.Topics = append(resp.Topics, refusedTopic(name, kerr.InvalidRequest.Code, notAsked))
			}
			return resp
		}
	}
	slices.Sort(names)
	first, _ := slices.BinarySearch(names, from.Topic)
	left := int(max(1, min(req.ResponsePartitionLimit, maxDescribed)))
	for _, name := range names[first:] {
		if left == 0 {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			break
		}
		t, ok := v.Topic(name)
		if !ok {
			code := kerr.UnknownTopicOrPartition.Code
			if state.ValidTopicName(name) != "" {
				code = kerr.InvalidTopicException.Code
			}
			resp.Topics = append(resp.Topics, refusedTopic(name, code, topicOperations))
			continue
		}
		begin := int32(0)
		if name == from.Topic {
			begin = max(0, from.Partition)
		}
		out := describedTopic(v, t, begin, left)
		resp.Topics = append(resp.Topics, out)
		left -= len(out.Partitions)
		if next := begin + int32(len(out.Partitions)); next < t.Partitions {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: next}
			break
		}
	}
	return resp
}

func refusedTopic(name string, code int16, operations int32) kmsg.DescribeTopicPartitionsResponseTopic {
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic, out.ErrorCode, out.AuthorizedOperations = &name, code, operations
	return out
}

// describedTopic describes up to n partitions, starting at partition from.
func describedTopic(v *state.View, t *state.Topic, from int32, n int) kmsg.DescribeTopicPartitionsResponseTopic {
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic = &t.Name
	out.TopicID = t.ID
	out.IsInternal = state.InternalTopic(t.Name)
	out.AuthorizedOperations = topicOperations
	for p := from; p < t.Partitions && len(out.Partitions) < n; p++ {
		row, ok := v.Partition(t.Name, p)
		if !ok {
			break
		}
		m := partitionMetadata(v, metadataAPI.max, t, p, row)
		d := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		d.Partition = p
		d.ErrorCode = m.ErrorCode
		d.LeaderID = m.Leader
		d.LeaderEpoch = m.LeaderEpoch
		d.Replicas, d.ISR, d.OfflineReplicas = m.Replicas, m.ISR, m.OfflineReplicas
		d.EligibleLeaderReplicas, d.LastKnownELR = brokerIDs(row.Eligible), brokerIDs(row.LastKnown)
		out.Partitions = append(out.Partitions, d)
	}
	return out
}

func brokerIDs(of []id.BrokerID) []int32 {
	out := make([]int32, len(of))
	for i, b := range of {
		out[i] = int32(b)
	}
	return out
}

// describeTopicPartitionsRule expands a request for all topics to the authorized ones before
// paging, so that pages stay full.
func describeTopicPartitionsRule(ctx context.Context, a *aclChecker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.DescribeTopicPartitionsRequest)
	nothing := false
	if len(req.Topics) == 0 {
		from := req.Cursor
		a.deps.Views.View().Topics(func(t *state.Topic) bool {
			if (from == nil || t.Name >= from.Topic) && a.can(permission{acl.Describe, acl.Topic, t.Name}) {
				req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: t.Name})
			}
			return true
		})
		nothing = len(req.Topics) == 0
		if !nothing && from != nil && req.Topics[0].Topic != from.Topic { // the cursor's topic is gone
			req.Cursor = nil
		}
	}
	named := eachOf(func(r *kmsg.DescribeTopicPartitionsRequest) *[]kmsg.DescribeTopicPartitionsRequestTopic {
		return &r.Topics
	},
		func(a *aclChecker, _ *kmsg.DescribeTopicPartitionsRequest, t *kmsg.DescribeTopicPartitionsRequestTopic) int16 {
			return a.refuses(permission{acl.Describe, acl.Topic, t.Topic})
		}, func(resp *kmsg.DescribeTopicPartitionsResponse, t *kmsg.DescribeTopicPartitionsRequestTopic, code int16) {
			resp.Topics = append(resp.Topics, refusedTopic(t.Topic, code, notAsked))
		})
	complete, none := both(named, filterResponse(func(a *aclChecker, resp *kmsg.DescribeTopicPartitionsResponse) {
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.Topic != nil {
				t.AuthorizedOperations = a.operations(t.AuthorizedOperations, acl.Topic, *t.Topic)
			}
		}
	}))(ctx, a, req)
	return complete, nothing || none
}
