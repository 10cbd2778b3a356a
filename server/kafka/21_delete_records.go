package kafka

import (
	"context"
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
func (h *partitionHandlers) deleteRecords(ctx context.Context, _ *call, req *kmsg.DeleteRecordsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	var items []partition.DeleteItem
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			items = append(items, partition.DeleteItem{Topic: t.Topic, Partition: p.Partition, Offset: id.Offset(p.Offset)})
		}
	}
	results := h.deps.Partitions.DeleteRecords(ctx, items, time.Duration(req.TimeoutMillis)*time.Millisecond)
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
