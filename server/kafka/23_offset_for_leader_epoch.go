package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var offsetForLeaderEpochAPI = deduplicated(
	register(23, 4, (*handlers).offsetForLeaderEpoch, offsetForLeaderEpochRule).frames(listFrames),
	func(req *kmsg.OffsetForLeaderEpochRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.OffsetForLeaderEpochRequestTopic) (string, *[]kmsg.OffsetForLeaderEpochRequestTopicPartition) {
				return t.Topic, &t.Partitions
			},
			func(p *kmsg.OffsetForLeaderEpochRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

var offsetForLeaderEpochRule = eachOf(
	func(r *kmsg.OffsetForLeaderEpochRequest) *[]kmsg.OffsetForLeaderEpochRequestTopic { return &r.Topics },
	func(a *aclChecker, _ *kmsg.OffsetForLeaderEpochRequest, t *kmsg.OffsetForLeaderEpochRequestTopic) int16 {
		if a.can(onCluster(acl.ClusterAction)) {
			return 0
		}
		return a.refuses(permission{acl.Describe, acl.Topic, t.Topic})
	},
	func(resp *kmsg.OffsetForLeaderEpochResponse, t *kmsg.OffsetForLeaderEpochRequestTopic, code int16) {
		out := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for i := range t.Partitions {
			p := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			p.Partition, p.ErrorCode = t.Partitions[i].Partition, code
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	},
)

// takeOverWait is how long the request waits for a leader that is taking over. Consumers send it at
// just that moment, and franz-go pauses for a second when it is refused.
const takeOverWait = 250 * time.Millisecond

func (h *partitionHandlers) offsetForLeaderEpoch(ctx context.Context, _ *call, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	begun := time.Now()
	var lookups tieredLookups
	for i := range req.Topics {
		t := kmsg.NewOffsetForLeaderEpochResponseTopic()
		t.Topic = req.Topics[i].Topic
		t.Partitions = make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(req.Topics[i].Partitions))
		topic, tiered := t.Topic, hasTieredRecords(h.deps.Views.View(), t.Topic)
		for j := range req.Topics[i].Partitions {
			p, out := &req.Topics[i].Partitions[j], &t.Partitions[j]
			if !tiered {
				*out = h.epochEnd(ctx, begun, req.Version, topic, p)
				continue
			}
			// The client gets this retriable error if the lookup does not start within tieredLookupWindow.
			out.Default()
			out.Partition, out.ErrorCode = p.Partition, oldCode(kerr.KafkaStorageError.Code, req.Version, epochCodes)
			lookups = append(lookups, func() { *out = h.epochEnd(ctx, begun, req.Version, topic, p) })
		}
		resp.Topics = append(resp.Topics, t)
	}
	lookups.run(ctx)
	return resp
}

// epochEnd looks up where a leader epoch ends in one partition. While the error suggests that this broker is
// still taking over, it retries until takeOverWait after begun.
func (h *partitionHandlers) epochEnd(
	ctx context.Context,
	begun time.Time,
	version int16,
	topic string,
	p *kmsg.OffsetForLeaderEpochRequestTopicPartition,
) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	out := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	l := poller{begun: begun, pause: openPoll}
	l.until(ctx, func() time.Duration {
		epoch, end, err := h.deps.Partitions.EndOffsetForEpoch(
			topic,
			p.Partition,
			id.LeaderEpoch(p.CurrentLeaderEpoch),
			id.LeaderEpoch(p.LeaderEpoch),
		)
		out.Partition, out.LeaderEpoch, out.EndOffset = p.Partition, int32(epoch), int64(end)
		out.ErrorCode = oldCode(codeOf(err), version, epochCodes)
		if errors.Is(err, partition.ErrUnknownLeaderEpoch) ||
			errors.Is(err, partition.ErrOffsetNotAvailable) ||
			h.isAboutToLead(topic, p.Partition, err) {
			return takeOverWait
		}
		return 0
	})
	return out
}
