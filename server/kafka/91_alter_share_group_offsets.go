package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var alterShareGroupOffsetsAPI = deduplicated(
	register(91, 0, (*handlers).alterShareGroupOffsets, alterShareGroupOffsetsRule).frames(listFrames),
	func(req *kmsg.AlterShareGroupOffsetsRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.AlterShareGroupOffsetsRequestTopic) (string, *[]kmsg.AlterShareGroupOffsetsRequestTopicPartition) {
				return t.Topic, &t.Partitions
			},
			func(p *kmsg.AlterShareGroupOffsetsRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

// The request needs READ on the group. A topic without READ fails only its own partitions.
var alterShareGroupOffsetsRule = both(topLevel(func(a *aclChecker, r *kmsg.AlterShareGroupOffsetsRequest) int16 {
	return a.refuses(permission{acl.Read, acl.Group, r.GroupID})
}),
	unlessRefused(func(r *kmsg.AlterShareGroupOffsetsResponse) int16 { return r.ErrorCode }, eachOf(
		func(r *kmsg.AlterShareGroupOffsetsRequest) *[]kmsg.AlterShareGroupOffsetsRequestTopic {
			return &r.Topics
		},
		func(a *aclChecker, _ *kmsg.AlterShareGroupOffsetsRequest, t *kmsg.AlterShareGroupOffsetsRequestTopic) int16 {
			return a.refuses(permission{acl.Read, acl.Topic, t.Topic})
		},
		func(resp *kmsg.AlterShareGroupOffsetsResponse, t *kmsg.AlterShareGroupOffsetsRequestTopic, code int16) {
			out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
					Partition: p.Partition,
					ErrorCode: code,
				})
			}
			resp.Topics = append(resp.Topics, out)
		},
	)))

// alterShareGroupOffsets sets the start offsets of an empty or nonexistent share group (KIP-932).
func (h *groupHandlers) alterShareGroupOffsets(ctx context.Context, _ *call, req *kmsg.AlterShareGroupOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	cmd := &statepb.SetShareOffsets{Group: req.GroupID}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			cmd.Offsets = append(cmd.Offsets, &statepb.ShareOffset{
				Topic:     text(t.Topic),
				Partition: p.Partition,
				Offset:    p.StartOffset,
			})
		}
	}
	r, f := h.setShareOffsets(ctx, cmd)
	if f != nil {
		resp.ErrorCode, resp.ErrorMessage = f.codeAndMessage()
		return resp
	}
	parts := r.Parts
	for _, t := range req.Topics {
		out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
		if row, ok := h.deps.Views.View().Topic(t.Topic); ok {
			out.TopicID = row.ID
		}
		for _, p := range t.Partitions {
			o := kmsg.NewAlterShareGroupOffsetsResponseTopicPartition()
			o.Partition = p.Partition
			if parts[0].Code != statepb.Code_OK {
				o.ErrorCode, o.ErrorMessage = faultOf(kerr.UnknownTopicOrPartition, "").codeAndMessage()
			}
			parts = parts[1:]
			out.Partitions = append(out.Partitions, o)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// setShareOffsets executes cmd on the group coordinator. It fails if the group ID is invalid, this
// broker is not the coordinator, or the metadata would exceed max.metadata.bytes.
func (h *groupHandlers) setShareOffsets(ctx context.Context, cmd *statepb.SetShareOffsets) (*statepb.Result, *fault) {
	if code := h.refuseGroup(h.deps.Views.View(), cmd.Group, 1); code != 0 {
		return nil, &fault{code: code}
	}
	command := &statepb.Command{Body: &statepb.Command_SetShareOffsets{SetShareOffsets: cmd}}
	if why := h.chargeMetadata(ctx, h.deps.Views.View(), command); why != "" {
		return nil, faultOf(kerr.InvalidRequest, why)
	}
	r, err := h.doGroupCommand(ctx, command)
	f := resultFault(r, err)
	if r.GetCode() == statepb.Code_NOT_EMPTY {
		f = faultOf(kerr.NonEmptyGroup, "")
	}
	return r, f
}
