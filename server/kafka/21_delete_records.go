package kafka

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var deleteRecordsAPI = deduplicated(
	register(21, 2, (*handlers).deleteRecords, deleteRecordsRule),
	func(req *kmsg.DeleteRecordsRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.DeleteRecordsRequestTopic) (string, *[]kmsg.DeleteRecordsRequestTopicPartition) {
				return t.Topic, &t.Partitions
			},
			func(p *kmsg.DeleteRecordsRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

var deleteRecordsRule = eachOf(func(r *kmsg.DeleteRecordsRequest) *[]kmsg.DeleteRecordsRequestTopic { return &r.Topics },
	func(a *aclChecker, _ *kmsg.DeleteRecordsRequest, t *kmsg.DeleteRecordsRequestTopic) int16 {
		return a.refuses(permission{acl.Delete, acl.Topic, t.Topic})
	}, func(resp *kmsg.DeleteRecordsResponse, t *kmsg.DeleteRecordsRequestTopic, code int16) {
		out := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
		for i := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.DeleteRecordsResponseTopicPartition{
				Partition:    t.Partitions[i].Partition,
				LowWatermark: -1,
				ErrorCode:    code,
			})
		}
		resp.Topics = append(resp.Topics, out)
	})

// deleteRecords responds once every in-sync replica has deleted the records (KIP-107).
func (h *partitionHandlers) deleteRecords(ctx context.Context, c *call, req *kmsg.DeleteRecordsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	var items []partition.DeleteItem
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			items = append(items, partition.DeleteItem{Topic: t.Topic, Partition: p.Partition, Offset: id.Offset(p.Offset)})
		}
	}
	results := h.trim(ctx, c, items, time.Duration(req.TimeoutMillis)*time.Millisecond)
	for _, t := range req.Topics {
		out := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			o := kmsg.NewDeleteRecordsResponseTopicPartition()
			o.Partition, o.LowWatermark, o.ErrorCode = p.Partition, int64(results[0].LogStart), codeOf(results[0].Err)
			results = results[1:]
			out.Partitions = append(out.Partitions, o)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// trim deletes records, and adds that to the history. It compares the leader's log start offsets, because a request
// that times out waiting for a follower has still deleted them.
func (h *partitionHandlers) trim(ctx context.Context, c *call, items []partition.DeleteItem, timeout time.Duration) []partition.DeleteResult {
	logStart := func(it partition.DeleteItem) id.Offset {
		isStreamsPurge := strings.HasSuffix(it.Topic, "-repartition") && strings.HasSuffix(c.clientID, "-admin")
		if isStreamsPurge { // Kafka Streams does this after its commits
			return -1
		}
		start, err := h.deps.Partitions.ListOffset(it.Topic, it.Partition, partition.TimestampEarliest, -1, partition.ReadUncommitted)
		if err != nil {
			return -1 // the deletion fails too, and reports why
		}
		return start.Offset
	}
	before := make([]id.Offset, len(items))
	for i, it := range items {
		before[i] = logStart(it)
	}
	results := h.deps.Partitions.DeleteRecords(ctx, items, timeout)
	trimmed := partitionChanges{}
	for i, it := range items {
		if after := max(logStart(it), results[i].LogStart); before[i] >= 0 && after > before[i] {
			trimmed.add(it.Topic, it.Partition, fmt.Sprint(before[i]), fmt.Sprint(after))
		}
	}
	h.recordChanges(ctx, trimmed.as("trim")...)
	return results
}
