package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/author"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var offsetCommitAPI = register(8, 10, (*handlers).offsetCommit, offsetCommitRule).frames(listFrames)

var offsetCommitRule = eachOf(func(r *kmsg.OffsetCommitRequest) *[]kmsg.OffsetCommitRequestTopic { return &r.Topics },
	func(a *aclChecker, r *kmsg.OffsetCommitRequest, t *kmsg.OffsetCommitRequestTopic) int16 {
		if code := a.refuses(permission{acl.Read, acl.Group, r.Group}); code != 0 {
			return code
		}
		return a.refusesTopic(acl.Read, t.Topic, t.TopicID, r.Version >= 10)
	}, func(resp *kmsg.OffsetCommitResponse, t *kmsg.OffsetCommitRequestTopic, code int16) {
		out := kmsg.NewOffsetCommitResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		for i := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{
				Partition: t.Partitions[i].Partition,
				ErrorCode: code,
			})
		}
		resp.Topics = append(resp.Topics, out)
	})

// maxOffsetMetadata is offset.metadata.max.bytes, which Kafka counts in units of UTF-16
// (OffsetMetadataManager).
const maxOffsetMetadata = 4096

// commitTimeout is offsets.commit.timeout.ms. Client timeouts are 10 s or more.
const commitTimeout = 5 * time.Second

// offsetCommit writes to the offset store that both protocols share. v0 has ZooKeeper semantics and
// is served by any broker (kafka-node sends it to partition leaders); later versions require the
// coordinator. The committer is identified by client ID and host, because old clients send no
// member ID. From v9, consumer group members send their epoch (KIP-848).
func (h *groupHandlers) offsetCommit(ctx context.Context, c *call, req *kmsg.OffsetCommitRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	if c.resetStep != nil { // not a commit: a tagged field carries a step of a running group's reset (livereset.go)
		h.liveReset(author.With(ctx, c), c, req.Group).AddTo(resp)
		return resp
	}
	v := h.deps.Views.View()
	cmd := &statepb.CommitOffsets{
		Group: req.Group, Member: text(req.MemberID), Generation: req.Generation, By: c.committer(),
		From: statepb.OffsetOrigin_ORIGIN_KAFKA, NoEpochs: req.Version < 9,
	}
	if req.InstanceID != nil {
		cmd.Instance = text(*req.InstanceID)
	}
	if req.Version == 0 {
		// Such a commit is repeated after a failover. NotSince keeps the repeat from overwriting an offset
		// that was written after this view.
		cmd.From, cmd.Generation, cmd.NotSince = statepb.OffsetOrigin_ORIGIN_ZNODE, -1, int64(v.ZXID())
	}
	groupCode := h.refuseGroup(v, req.Group, req.Version)
	var taken []*int16 // codes of the items of cmd
	for i := range req.Topics {
		t := kmsg.NewOffsetCommitResponseTopic()
		t.Topic, t.TopicID = req.Topics[i].Topic, req.Topics[i].TopicID
		unknown := int16(0)
		if req.Version >= 10 { // an id in place of the name
			if row, ok := v.TopicByID(t.TopicID); ok {
				t.Topic = row.Name
			} else {
				unknown = kerr.UnknownTopicID.Code
			}
		}
		if groupCode == 0 {
			c.countForGroup(v, topicuse.GroupOffsets, req.Group, t.Topic, 0)
		}
		t.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(req.Topics[i].Partitions))
		cmd.Items, taken = slices.Grow(cmd.Items, len(t.Partitions)), slices.Grow(taken, len(t.Partitions))
		var topicID []byte // keeps the offsets from applying to a recreated topic
		if row, ok := v.Topic(t.Topic); ok {
			topicID = row.ID[:]
		}
		for j := range req.Topics[i].Partitions {
			p, out := &req.Topics[i].Partitions[j], &t.Partitions[j]
			out.Partition = p.Partition
			out.ErrorCode = cmp.Or(groupCode, unknown)
			if out.ErrorCode == 0 {
				out.ErrorCode = refuseOffset(v, t.Topic, p)
			}
			if out.ErrorCode == 0 {
				cmd.Items = append(cmd.Items, offsetItem(req, t.Topic, topicID, p))
				taken = append(taken, &out.ErrorCode)
			}
		}
		resp.Topics = append(resp.Topics, t)
	}
	if len(cmd.Items) > 0 {
		if c.detectReset(v, cmd) {
			ctx = author.With(ctx, c) // puts the commit into the history of administrative changes
		}
		// The requester is the client that is charged for what the commit adds to the metadata.
		h.commit(withRequester(ctx, c, req.Group), cmd, taken)
	}
	for _, code := range taken {
		*code = h.unknownGroupCode(*code, req.Group, req.Version >= 9)
	}
	return resp
}

// unknownGroupCode refines a commit's error code. A member of a group that does not exist gets
// ILLEGAL_GENERATION, or GROUP_ID_NOT_FOUND if its request version has that code.
func (b *broker) unknownGroupCode(code int16, group string, hasGroupNotFound bool) int16 {
	if code != kerr.IllegalGeneration.Code || !hasGroupNotFound {
		return code
	}
	if _, exists := b.deps.Views.View().Group(group); exists {
		return code
	}
	return kerr.GroupIDNotFound.Code
}

// committer returns the client identity recorded with committed offsets.
func (c *call) committer() string { return state.ClientKey(text(c.clientID)) + "@" + c.host }

// utf16Len returns Java's String.length of s, or an upper bound if s is within maxOffsetMetadata
// bytes.
func utf16Len(s string) (n int) {
	if len(s) <= maxOffsetMetadata { // the UTF-16 length never exceeds the byte length
		return len(s)
	}
	for _, r := range text(s) {
		n += utf16.RuneLen(r)
	}
	return n
}

// refuseGroup returns the group-level error code of a request, or 0. version is that of an OffsetCommit or
// OffsetFetch, whose v0 any broker serves. Other APIs pass 1, which requires the coordinator.
func (h *groupHandlers) refuseGroup(v *state.View, group string, version int16) int16 {
	if state.ValidGroupID(group) != "" {
		return kerr.InvalidGroupID.Code
	}
	if ctl, _ := v.Controller(); version > 0 && ctl != h.cfg.ID {
		return kerr.NotCoordinator.Code
	}
	return 0
}

func refuseOffset(v *state.View, topic string, p *kmsg.OffsetCommitRequestTopicPartition) int16 {
	if _, ok := v.Partition(topic, p.Partition); !ok {
		return kerr.UnknownTopicOrPartition.Code
	}
	if p.Metadata != nil && utf16Len(*p.Metadata) > maxOffsetMetadata {
		return kerr.OffsetMetadataTooLarge.Code
	}
	return 0
}

func offsetItem(
	req *kmsg.OffsetCommitRequest,
	topic string,
	topicID []byte,
	p *kmsg.OffsetCommitRequestTopicPartition,
) *statepb.OffsetItem {
	it := &statepb.OffsetItem{Topic: topic, TopicId: topicID, Partition: p.Partition, Offset: p.Offset, LeaderEpoch: -1, RetentionMs: -1}
	if req.Version >= 6 {
		it.LeaderEpoch = p.LeaderEpoch
	}
	if req.Version >= 2 && req.Version <= 4 {
		it.RetentionMs = req.RetentionTimeMillis
	}
	if p.Metadata != nil {
		it.Metadata = text(*p.Metadata)
	}
	return it
}

// commit submits cmd to the coordinator. codes[i] points to the response's error code for cmd.Items[i], and
// receives that item's result.
func (h *groupHandlers) commit(ctx context.Context, cmd *statepb.CommitOffsets, codes []*int16) {
	codes = h.refuseNew(ctx, cmd, codes)
	if len(codes) == 0 {
		return
	}
	var r *statepb.Result
	var err error
	if cmd.From == statepb.OffsetOrigin_ORIGIN_ZNODE { // served by any broker, and retried across coordinator failovers
		ctx, cancel := context.WithTimeout(ctx, commitTimeout)
		defer cancel()
		r, err = h.deps.Groups.Do(ctx, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: cmd}})
	} else {
		r, err = h.deps.Groups.Commit(ctx, commitTimeout, cmd)
	}
	groupCode := commitCode(r, err)
	for i, code := range codes {
		*code = groupCode
		if groupCode == 0 && i < len(r.Parts) {
			*code = commitCode(r.Parts[i], nil)
		}
	}
}

// refuseNew removes from cmd the offsets that would grow the metadata when it is full, and sets their error codes.
// It returns the code pointers of the remaining items. Existing offsets can still be updated.
func (h *groupHandlers) refuseNew(ctx context.Context, cmd *statepb.CommitOffsets, codes []*int16) (left []*int16) {
	v := h.deps.Views.View()
	only := func(items ...*statepb.OffsetItem) *statepb.Command {
		return &statepb.Command{
			Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: cmd.Group, Items: items}},
		}
	}
	if h.chargeMetadata(ctx, v, only(cmd.Items...)) == "" {
		return codes
	}
	var items []*statepb.OffsetItem
	for i, it := range cmd.Items {
		if v.Grows(only(it)) {
			*codes[i] = commitCode(nil, state.ErrTooLarge)
		} else {
			items, left = append(items, it), append(left, codes[i])
		}
	}
	cmd.Items = items
	return left
}

func commitCode(r *statepb.Result, err error) int16 {
	switch {
	case errors.Is(err, groupcoord.ErrNotCoordinator):
		return kerr.NotCoordinator.Code
	case errors.Is(err, state.ErrTooLarge): // as GroupMetadataManager does for an oversized message
		return kerr.InvalidCommitOffsetSize.Code
	case err != nil:
		return kerr.RequestTimedOut.Code
	case r.Code == statepb.Code_OFFSET_STALE: // a zombie's commit: refusing it would kill some old clients
		return 0
	case r.Code == statepb.Code_INVALID:
		return kerr.InvalidGroupID.Code
	}
	if f := resultFault(r, nil); f != nil {
		return f.code
	}
	return 0
}
