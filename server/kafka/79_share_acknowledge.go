package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// The handler authorizes, because a session has more partitions than its request.
var shareAcknowledgeAPI = deduplicated(
	register(79, 2, (*handlers).shareAcknowledge, checkedByHandler).from(1).frames(listFrames).withPrincipal(),
	func(req *kmsg.ShareAcknowledgeRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.ShareAcknowledgeRequestTopic) (id.TopicID, *[]kmsg.ShareAcknowledgeRequestTopicPartition) {
				return t.TopicID, &t.Partitions
			},
			func(p *kmsg.ShareAcknowledgeRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

// shareAcknowledge applies a share consumer's acknowledgements (KIP-932) and responds once they are
// durable. v2 adds lock renewal.
func (h *shareHandlers) shareAcknowledge(ctx context.Context, c *call, req *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
	a := h.newShareRequest(c, req.GroupID, req.MemberID)
	a.renews = req.IsRenewAck && h.shareRenews(a.who.group)
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			p := &req.Topics[i].Partitions[j]
			if len(p.AcknowledgementBatches) == 0 {
				continue
			}
			a.addAcks(
				sharedPartition{req.Topics[i].TopicID, p.Partition},
				len(p.AcknowledgementBatches),
				func(i int) (first, last int64, types []int8) {
					b := &p.AcknowledgementBatches[i]
					return b.FirstOffset, b.LastOffset, b.AcknowledgeTypes
				},
			)
		}
	}
	if a.fault == nil {
		if e := h.sessions.advance(a.who, c.who(), req.ShareSessionEpoch); e != nil {
			a.fault = &fault{code: e.Code}
		}
	}
	if a.fault != nil {
		resp.ErrorCode, resp.ErrorMessage = a.fault.codeAndMessage()
		return resp
	}
	resp.AcquisitionLockTimeoutMillis = int32(a.settings.Lock.Milliseconds())
	leaders := leaderHints{view: h.deps.Views.View(), self: h.cfg.ID, listener: c.listener}
	topics := map[id.TopicID]int{}
	for i, f := range a.applyAcks(ctx) {
		at := a.acks[i].at
		p := kmsg.NewShareAcknowledgeResponseTopicPartition()
		p.Partition = at.partition
		p.ErrorCode, p.ErrorMessage = f.codeAndMessage()
		leaders.fill(at, f, &p.CurrentLeader.LeaderID, &p.CurrentLeader.LeaderEpoch)
		n, ok := topics[at.topic]
		if !ok {
			n = len(resp.Topics)
			topics[at.topic] = n
			t := kmsg.NewShareAcknowledgeResponseTopic()
			t.TopicID = at.topic
			resp.Topics = append(resp.Topics, t)
		}
		resp.Topics[n].Partitions = append(resp.Topics[n].Partitions, p)
	}
	for _, n := range leaders.brokers {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{
			NodeID: int32(n.id),
			Host:   n.host,
			Port:   n.port,
			Rack:   n.rack,
		})
	}
	if req.ShareSessionEpoch == lastShareEpoch {
		h.endShareSession(a.who)
	}
	return resp
}
