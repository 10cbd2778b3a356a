package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var deleteTopicsAPI = deduplicated(
	register(20, 6, (*handlers).deleteTopics, deleteTopicsRule).frames(listFrames),
	func(req *kmsg.DeleteTopicsRequest) {
		req.TopicNames = distinct(req.TopicNames, itself)
		req.Topics = distinct(req.Topics, func(t *kmsg.DeleteTopicsRequestTopic) topicKey { return keyOf(t.Topic, t.TopicID) })
	},
)

var deleteTopicsRule = both(eachOf(func(r *kmsg.DeleteTopicsRequest) *[]string { return &r.TopicNames },
	func(a *aclChecker, _ *kmsg.DeleteTopicsRequest, name *string) int16 { return a.refusesDeletion(*name) },
	func(resp *kmsg.DeleteTopicsResponse, t *string, code int16) {
		resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{Topic: t, ErrorCode: code})
	}), eachOf(func(r *kmsg.DeleteTopicsRequest) *[]kmsg.DeleteTopicsRequestTopic { return &r.Topics },
	func(a *aclChecker, _ *kmsg.DeleteTopicsRequest, t *kmsg.DeleteTopicsRequestTopic) int16 {
		switch {
		case t.Topic != nil:
			return a.refusesDeletion(*t.Topic)
		case a.can(onCluster(acl.Delete)):
			return 0
		}
		return a.refusesTopic(acl.Delete, "", t.TopicID, true)
	}, func(resp *kmsg.DeleteTopicsResponse, t *kmsg.DeleteTopicsRequestTopic, code int16) {
		resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID, ErrorCode: code})
	}))

// refusesDeletion authorizes a deletion by name. It needs Delete on the cluster, or Describe and Delete
// on the topic. Describe alone reveals that the topic does not exist.
func (a *aclChecker) refusesDeletion(name string) int16 {
	if a.can(onCluster(acl.Delete)) {
		return 0
	}
	if code := a.refuses(permission{acl.Describe, acl.Topic, name}); code != 0 {
		return code
	}
	mayDelete := permission{acl.Delete, acl.Topic, name}
	if _, exists := a.deps.Views.View().Topic(name); !exists && !a.can(mayDelete) {
		return kerr.UnknownTopicOrPartition.Code
	}
	return a.refuses(mayDelete)
}

// deleteTopics deletes by name, from v6 also by id. A delete by id that finds another topic under
// the name deletes nothing.
func (h *topicHandlers) deleteTopics(ctx context.Context, c *call, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	asked := req.Topics
	if req.Version < 6 {
		asked = nil
		for i := range req.TopicNames {
			asked = append(asked, kmsg.DeleteTopicsRequestTopic{Topic: &req.TopicNames[i]})
		}
	}
	resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, len(asked))
	h.changeEach(ctx, len(asked), eachLimit, func(ctx context.Context, i int) {
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID = asked[i].Topic, asked[i].TopicID
		if f := h.deleteTopic(ctx, c, req, &out); f != nil {
			out.ErrorCode, out.ErrorMessage = f.code, f.message()
		}
		resp.Topics[i] = out
	})
	return resp
}

func (h *topicHandlers) deleteTopic(
	ctx context.Context,
	c *call,
	req *kmsg.DeleteTopicsRequest,
	out *kmsg.DeleteTopicsResponseTopic,
) *fault {
	v := h.deps.Views.View()
	if h.cfg.NoDelete {
		if req.Version < 3 { // these clients do not know TOPIC_DELETION_DISABLED
			return faultOf(kerr.InvalidRequest, "")
		}
		return faultOf(kerr.TopicDeletionDisabled, "delete.topic.enable is false on this broker")
	}
	byID := out.TopicID != [16]byte{}
	var t *state.Topic
	switch {
	case out.Topic != nil && byID:
		return faultOf(kerr.InvalidRequest, "specify either the topic name or the topic ID, not both")
	case out.Topic == nil && !byID:
		return faultOf(kerr.InvalidRequest, "specify the topic name or the topic ID")
	case out.Topic == nil:
		var ok bool
		if t, ok = v.TopicByID(out.TopicID); !ok {
			return faultOf(kerr.UnknownTopicID, "")
		}
		out.Topic = &t.Name
	default:
		var ok bool
		if t, ok = v.Topic(*out.Topic); !ok {
			return faultOf(kerr.UnknownTopicOrPartition, "")
		}
		out.TopicID = t.ID
	}
	if f := h.throttle.chargeMutations(c, int(t.Partitions), req.Version >= 5); f != nil {
		return f
	}
	cmd := &statepb.DeleteTopic{Name: *out.Topic, TopicId: out.TopicID[:]}
	return resultFault(h.propose(ctx, req.TimeoutMillis, &statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: cmd}}))
}
