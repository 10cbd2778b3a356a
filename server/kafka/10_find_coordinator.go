package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var findCoordinatorAPI = deduplicated(
	register(10, 6, (*handlers).findCoordinator, findCoordinatorRule),
	func(req *kmsg.FindCoordinatorRequest) {
		req.CoordinatorKeys = distinct(req.CoordinatorKeys, itself)
	},
)

// findCoordinator names the broker on the Raft leader for every group and every transaction. (v0 is
// ConsumerMetadata of 0.8.2.)
func (h *groupHandlers) findCoordinator(ctx context.Context, c *call, req *kmsg.FindCoordinatorRequest) kmsg.Response {
	if req.CoordinatorType == 0 {
		h.ensureOffsetsTopic(ctx, c)
	}
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	at, ok := controller(h.deps.Views.View(), c.listener)
	var f *fault
	switch {
	case req.CoordinatorType != 0 && req.CoordinatorType != 1:
		f = faultOf(kerr.InvalidRequest, fmt.Sprintf("unsupported coordinator type %d: use 0 (group) or 1 (transaction)",
			req.CoordinatorType))
	case !ok:
		f = faultOf(kerr.CoordinatorNotAvailable, "the coordinator is not available; retry")
	case at.id == h.cfg.ID && h.deps.ProveLeading != nil && h.deps.ProveLeading(ctx) != nil:
		// An isolated broker never learns of its successor, so its metadata keeps naming it.
		f = faultOf(kerr.CoordinatorNotAvailable,
			"this broker cannot confirm with the voters that it is the coordinator; retry at another broker")
	}
	code := int16(0)
	if f != nil {
		code, at = f.code, node{id: id.NoBroker, port: -1}
	}
	if req.Version < 4 {
		resp.ErrorCode, resp.ErrorMessage = code, f.message()
		resp.NodeID, resp.Host, resp.Port = int32(at.id), at.host, at.port
		return resp
	}
	for _, key := range req.CoordinatorKeys {
		out := kmsg.NewFindCoordinatorResponseCoordinator()
		out.Key, out.ErrorCode, out.ErrorMessage = key, code, f.message()
		out.NodeID, out.Host, out.Port = int32(at.id), at.host, at.port
		resp.Coordinators = append(resp.Coordinators, out)
	}
	return resp
}

func findCoordinatorRule(_ context.Context, a *aclChecker, request kmsg.Request) (func(kmsg.Response), bool) {
	req := request.(*kmsg.FindCoordinatorRequest)
	refuses := func(key *string) int16 {
		switch req.CoordinatorType {
		case 1:
			return a.refuses(permission{acl.Describe, acl.TransactionalID, *key})
		case 2: // the share coordinator, which only Kafka's brokers use
			return a.refuses(onCluster(acl.ClusterAction))
		}
		return a.refuses(permission{acl.Describe, acl.Group, *key})
	}
	if req.Version < 4 {
		code := refuses(&req.CoordinatorKey)
		return func(resp kmsg.Response) {
			if code != 0 {
				r := resp.(*kmsg.FindCoordinatorResponse)
				r.ErrorCode, r.NodeID, r.Port = code, -1, -1
			}
		}, code != 0
	}
	left, refused := splitDenied(req.CoordinatorKeys, refuses)
	req.CoordinatorKeys = left
	return func(resp kmsg.Response) {
		r := resp.(*kmsg.FindCoordinatorResponse)
		for i := range refused {
			r.Coordinators = append(r.Coordinators, kmsg.FindCoordinatorResponseCoordinator{
				Key:       refused[i].item,
				ErrorCode: refused[i].code,
				NodeID:    -1,
				Port:      -1,
			})
		}
	}, len(left) == 0
}
