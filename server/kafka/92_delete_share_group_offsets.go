package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var deleteShareGroupOffsetsAPI = deduplicated(
	register(92, 0, (*handlers).deleteShareGroupOffsets, deleteShareGroupOffsetsRule),
	func(req *kmsg.DeleteShareGroupOffsetsRequest) {
		req.Topics = distinct(req.Topics, func(t *kmsg.DeleteShareGroupOffsetsRequestTopic) string { return t.Topic })
	},
)

var deleteShareGroupOffsetsRule = both(topLevel(func(a *aclChecker, r *kmsg.DeleteShareGroupOffsetsRequest) int16 {
	return a.refuses(permission{acl.Delete, acl.Group, r.GroupID})
}),
	unlessRefused(func(r *kmsg.DeleteShareGroupOffsetsResponse) int16 { return r.ErrorCode }, eachOf(
		func(r *kmsg.DeleteShareGroupOffsetsRequest) *[]kmsg.DeleteShareGroupOffsetsRequestTopic {
			return &r.Topics
		},
		func(a *aclChecker, _ *kmsg.DeleteShareGroupOffsetsRequest, t *kmsg.DeleteShareGroupOffsetsRequestTopic) int16 {
			return a.refuses(permission{acl.Read, acl.Topic, t.Topic})
		},
		func(resp *kmsg.DeleteShareGroupOffsetsResponse, t *kmsg.DeleteShareGroupOffsetsRequestTopic, code int16) {
			resp.Topics = append(resp.Topics, kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic, ErrorCode: code})
		},
	)))

// deleteShareGroupOffsets deletes an empty share group's state for the given topics (KIP-932).
func (h *groupHandlers) deleteShareGroupOffsets(ctx context.Context, _ *call, req *kmsg.DeleteShareGroupOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	cmd := &statepb.SetShareOffsets{Group: req.GroupID}
	v := h.deps.Views.View()
	for _, t := range req.Topics {
		out := kmsg.NewDeleteShareGroupOffsetsResponseTopic()
		out.Topic = t.Topic
		row, ok := v.Topic(t.Topic)
		if !ok {
			out.ErrorCode, out.ErrorMessage = faultOf(kerr.UnknownTopicOrPartition, "").codeAndMessage()
		} else if _, begun := v.ShareTopicHad(req.GroupID, row.ID); !begun {
			out.ErrorCode, out.ErrorMessage = faultOf(kerr.UnknownTopicOrPartition, "There is no offset information to delete.").codeAndMessage()
		} else {
			out.TopicID, cmd.Forget = row.ID, append(cmd.Forget, t.Topic)
		}
		resp.Topics = append(resp.Topics, out)
	}
	if _, f := h.setShareOffsets(ctx, cmd); f != nil {
		resp.Topics = nil
		resp.ErrorCode, resp.ErrorMessage = f.codeAndMessage()
	}
	return resp
}
