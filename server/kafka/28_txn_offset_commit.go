package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var txnOffsetCommitAPI = register(28, 6, (*handlers).txnOffsetCommit, txnOffsetCommitRule).frames(listFrames)

var txnOffsetCommitRule = eachOf(func(r *kmsg.TxnOffsetCommitRequest) *[]kmsg.TxnOffsetCommitRequestTopic { return &r.Topics },
	func(a *aclChecker, r *kmsg.TxnOffsetCommitRequest, t *kmsg.TxnOffsetCommitRequestTopic) int16 {
		writeTransaction := permission{acl.Write, acl.TransactionalID, r.TransactionalID}
		readGroup := permission{acl.Read, acl.Group, r.Group}
		if code := a.refuses(writeTransaction, readGroup); code != 0 {
			return code
		}
		return a.refusesTopic(acl.Read, t.Topic, t.TopicID, r.Version >= 6)
	}, func(resp *kmsg.TxnOffsetCommitResponse, t *kmsg.TxnOffsetCommitRequestTopic, code int16) {
		out := kmsg.NewTxnOffsetCommitResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		for i := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{
				Partition: t.Partitions[i].Partition,
				ErrorCode: code,
			})
		}
		resp.Topics = append(resp.Topics, out)
	})

// txnOffsetCommit stages offsets that take effect when the transaction commits. Membership is
// validated as for OffsetCommit. Before v3 (KIP-447) there is no member ID, so only the producer
// epoch fences.
func (h *transactionHandlers) txnOffsetCommit(ctx context.Context, c *call, req *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	ctx = withRequester(ctx, c, req.Group)
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	v := h.deps.Views.View()
	cmd := &statepb.CommitOffsets{Group: req.Group, Member: text(req.MemberID), Generation: req.Generation, By: c.committer(),
		From: statepb.OffsetOrigin_ORIGIN_KAFKA}
	if req.InstanceID != nil {
		cmd.Instance = text(*req.InstanceID)
	}
	invalidGroup := state.ValidGroupID(req.Group) != ""
	var itemCodes []*int16 // where the response has the error code of each item of cmd
	for i := range req.Topics {
		t := kmsg.NewTxnOffsetCommitResponseTopic()
		t.Topic, t.TopicID = req.Topics[i].Topic, req.Topics[i].TopicID
		missing := kerr.UnknownTopicOrPartition.Code
		t.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(req.Topics[i].Partitions))
		row, ok := v.Topic(t.Topic)
		if req.Version >= 6 {
			row, ok = v.TopicByID(t.TopicID)
			missing = kerr.UnknownTopicID.Code
		}
		for j := range req.Topics[i].Partitions {
			p, out := &req.Topics[i].Partitions[j], &t.Partitions[j]
			out.Partition = p.Partition
			switch {
			case invalidGroup:
				out.ErrorCode = kerr.InvalidGroupID.Code
			case !ok:
				out.ErrorCode = missing
			case p.Partition < 0 || p.Partition >= row.Partitions:
				out.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case p.Metadata != nil && utf16Len(*p.Metadata) > maxOffsetMetadata:
				out.ErrorCode = kerr.OffsetMetadataTooLarge.Code
			default:
				it := &statepb.OffsetItem{
					Topic:       row.Name,
					Partition:   p.Partition,
					Offset:      p.Offset,
					LeaderEpoch: -1,
					RetentionMs: -1,
					TopicId:     row.ID[:],
				}
				if req.Version >= 2 {
					it.LeaderEpoch = p.LeaderEpoch
				}
				if p.Metadata != nil {
					it.Metadata = text(*p.Metadata)
				}
				cmd.Items = append(cmd.Items, it)
				itemCodes = append(itemCodes, &out.ErrorCode)
			}
		}
		resp.Topics = append(resp.Topics, t)
	}
	if len(cmd.Items) == 0 {
		return resp
	}
	name := text(req.TransactionalID)
	r, err := h.transactAsCoordinator(ctx, name, &statepb.Command{
		Body: &statepb.Command_StageOffsets{StageOffsets: &statepb.StageOffsets{
			Id: name, Producer: req.ProducerID, Epoch: int32(req.ProducerEpoch), Offsets: cmd, MustBeOpen: req.Version < 5}},
	})
	for i, code := range itemCodes {
		*code = h.unknownGroupCode(stagedCode(req.Version, r, err), req.Group, req.Version >= 6)
		if *code == 0 && i < len(r.Parts) {
			*code = stagedCode(req.Version, r.Parts[i], nil)
		}
	}
	return resp
}

// stagedCode maps a result to a TxnOffsetCommit error code. Clients of this API do not understand
// PRODUCER_FENCED, or STALE_MEMBER_EPOCH before v6.
func stagedCode(version int16, r *statepb.Result, err error) int16 {
	f := transactionFault(r, err, false)
	switch {
	case f == nil:
		return 0
	case err == nil && r.Code == statepb.Code_OFFSET_STALE: // ignored without an error, as in commitCode
		return 0
	case f.code == kerr.StaleMemberEpoch.Code && version < 6:
		return kerr.IllegalGeneration.Code
	}
	return f.code
}
