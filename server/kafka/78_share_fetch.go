package kafka

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/partition/share"
	"github.com/barnabas-mq/barnabas/partition/share/inflight"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// A ShareFetch first advances the member's share session, which remembers its partitions (sharesession.go). A
// shareRequest (shareacks.go) then applies the acknowledgements, and h.manager acquires records for the member.

// The handler authorizes, because a session has more partitions than its request.
var shareFetchAPI = deduplicated(
	register(78, 2, (*handlers).shareFetch, checkedByHandler).from(1).frames(listFrames).withPrincipal(),
	func(req *kmsg.ShareFetchRequest) {
		req.Topics = distinctPartitions(
			req.Topics,
			func(t *kmsg.ShareFetchRequestTopic) (id.TopicID, *[]kmsg.ShareFetchRequestTopicPartition) {
				return t.TopicID, &t.Partitions
			},
			func(p *kmsg.ShareFetchRequestTopicPartition) int32 { return p.Partition },
		)
	},
)

// shareFetch applies a share consumer's acknowledgements and acquires more records (KIP-932). v2
// adds strict record limits and lock renewal.
func (h *shareHandlers) shareFetch(ctx context.Context, c *call, req *kmsg.ShareFetchRequest) kmsg.Response {
	resp := &shareFetchResponse{ShareFetchResponse: req.ResponseKind().(*kmsg.ShareFetchResponse)}
	a := h.newShareRequest(c, req.GroupID, req.MemberID)
	a.renews = req.IsRenewAck && h.shareRenews(a.who.group)
	var adds, forgotten []sharedPartition
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			p := &req.Topics[i].Partitions[j]
			at := sharedPartition{req.Topics[i].TopicID, p.Partition}
			adds = append(adds, at)
			if len(p.AcknowledgementBatches) > 0 {
				a.addAcks(at, len(p.AcknowledgementBatches), func(i int) (first, last int64, types []int8) {
					b := &p.AcknowledgementBatches[i]
					return b.FirstOffset, b.LastOffset, b.AcknowledgeTypes
				})
			}
		}
	}
	for i := range req.ForgottenTopicsData {
		for _, n := range req.ForgottenTopicsData[i].Partitions {
			forgotten = append(forgotten, sharedPartition{req.ForgottenTopicsData[i].TopicID, n})
		}
	}
	// A new session has no records to acknowledge, and a request that renews locks must not also fetch.
	acksInFirstRequest := req.ShareSessionEpoch == beginSession && len(a.acks) > 0
	if a.fault == nil && (acksInFirstRequest || req.IsRenewAck && fetches(req)) {
		a.fault = &fault{code: kerr.InvalidRequest.Code}
	}
	var parts []sharedPartition
	if a.fault == nil {
		var e *kerr.Error
		parts, e = h.sessions.begin(a.who, c.who(), c.conn, req.ShareSessionEpoch, adds, forgotten)
		if e != nil {
			a.fault = &fault{code: e.Code}
		}
		if e == kerr.ShareSessionLimitReached {
			h.lines.Log(h.log, slog.LevelWarn, lineKind{host: c.host, why: "share sessions"}, time.Now(),
				"share session rejected because the session limit is reached",
				"principal", shortened(c.principal), "address", c.addr, "group", shortened(a.who.group))
		}
	}
	if a.fault != nil {
		resp.ErrorCode, resp.ErrorMessage = a.fault.codeAndMessage()
		return resp
	}
	resp.AcquisitionLockTimeoutMillis = int32(a.settings.Lock.Milliseconds())
	builder := shareResponseBuilder{resp: resp, leaders: leaderHints{view: h.deps.Views.View(), self: h.cfg.ID, listener: c.listener}}
	for i, f := range a.applyAcks(ctx) {
		p := builder.entry(a.acks[i].at)
		p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage = f.codeAndMessage()
		builder.hintLeader(a.acks[i].at, f, &p.CurrentLeader.LeaderID, &p.CurrentLeader.LeaderEpoch)
	}
	for _, p := range forgotten {
		h.manager.Leave(share.Key{Group: a.who.group, Topic: p.topic, Partition: p.partition})
	}
	if req.ShareSessionEpoch == lastShareEpoch {
		h.endShareSession(a.who)
	} else if req.MaxRecords > 0 && req.MaxBytes > 0 {
		h.shareRecords(ctx, a, req, parts, &builder)
	}
	builder.end()
	return resp
}

// fetches reports whether a request wants records, or to wait for them.
func fetches(req *kmsg.ShareFetchRequest) bool {
	return req.MaxBytes != 0 || req.MaxRecords != 0 || req.MinBytes != 0 || req.MaxWaitMillis != 0
}

// shareRecords acquires records from the session's partitions and adds them to the response.
func (h *shareHandlers) shareRecords(
	ctx context.Context,
	a *shareRequest,
	req *kmsg.ShareFetchRequest,
	parts []sharedPartition,
	builder *shareResponseBuilder,
) {
	c := a.c
	fr := share.FetchRequest{
		Group: a.who.group, Member: a.who.member, Memory: &c.responseMemory,
		Want:     inflight.Want{Records: int(req.MaxRecords), Exactly: req.ShareAcquireMode == 1, Batch: int(max(req.BatchSize, 1))},
		MinBytes: int(max(req.MinBytes, 1)), MaxBytes: min(h.cfg.FetchMaxBytes, int(req.MaxBytes)),
		MaxWait: c.fetchWait(req.MaxWaitMillis),
	}
	if c.hasQuotas {
		fr.MaxBytes = h.throttle.maxFetchBytes(c, fr.MaxBytes)
		fr.Rests = func() bool { return h.throttle.fetchThrottled(c) } // other connections may use up the quota while this one waits
		if fr.Rests() {
			return
		}
	}
	asked := parts[:0]
	for _, p := range parts {
		if code := a.refusesTopic(p.topic); code != 0 {
			builder.entry(p).ErrorCode = code
			continue
		}
		asked = append(asked, p)
		fr.Items = append(fr.Items, share.FetchItem{Topic: p.topic, Partition: p.partition, MaxBytes: fr.MaxBytes})
	}
	if len(asked) == 0 || len(builder.resp.Topics) > 0 && builder.failed() { // report errors without delay
		fr.MaxWait = 0
	}
	results := h.manager.Fetch(ctx, &fr)
	a.acls = h.aclChecker(c) // ACLs may have changed during the long poll
	group := a.acls.refuses(permission{acl.Read, acl.Group, a.who.group})
	builder.resp.ErrorCode = group // clients expect this error only at the top level
	v := h.deps.Views.View()
	for i, r := range results {
		if code := cmp.Or(group, a.refusesTopic(asked[i].topic)); code != 0 {
			builder.entry(asked[i]).ErrorCode = code
			h.manager.Release(
				share.Key{Group: a.who.group, Topic: asked[i].topic, Partition: asked[i].partition},
				a.who.member,
			)
			continue
		}
		c.countForGroup(v, topicuse.Consumer, a.who.group, nameOfTopic(v, asked[i].topic), len(r.Records))
		if r.Err == nil &&
			len(r.Acquired) == 0 &&
			req.ShareSessionEpoch != beginSession { // a session's first response lists all partitions
			continue
		}
		p := builder.entry(asked[i])
		f := shareFault(r.Err)
		p.ErrorCode, p.ErrorMessage = f.codeAndMessage()
		builder.hintLeader(asked[i], f, &p.CurrentLeader.LeaderID, &p.CurrentLeader.LeaderEpoch)
		if r.Records != nil {
			p.Records = r.Records
		}
		builder.resp.records += len(r.Records)
		for _, g := range r.Acquired {
			p.AcquiredRecords = append(p.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset:   int64(g.First),
				LastOffset:    int64(g.Last),
				DeliveryCount: int16(g.Deliveries),
			})
		}
	}
}

// shareFetchResponse adds the size of the records in bytes, for quotas.
type shareFetchResponse struct {
	*kmsg.ShareFetchResponse
	records int
}

func (r *shareFetchResponse) size() int { return r.records }

// shareResponseBuilder collects the per-partition results of a ShareFetch.
type shareResponseBuilder struct {
	resp    *shareFetchResponse
	leaders leaderHints
	indexes map[sharedPartition][2]int // positions in resp: of the topic, and of the partition within it
	topics  map[id.TopicID]int         // positions in resp.Topics
}

// entry returns a partition's entry in the response, adding it if needed. The pointer is valid until another
// partition is added.
func (t *shareResponseBuilder) entry(at sharedPartition) *kmsg.ShareFetchResponseTopicPartition {
	if t.indexes == nil {
		t.indexes, t.topics = map[sharedPartition][2]int{}, map[id.TopicID]int{}
	}
	index, ok := t.indexes[at]
	if !ok {
		i, known := t.topics[at.topic]
		if !known {
			i = len(t.resp.Topics)
			t.topics[at.topic] = i
			topic := kmsg.NewShareFetchResponseTopic()
			topic.TopicID = at.topic
			t.resp.Topics = append(t.resp.Topics, topic)
		}
		p := kmsg.NewShareFetchResponseTopicPartition()
		p.Partition, p.Records = at.partition, []byte{} // null crashes the Java client
		topic := &t.resp.Topics[i]
		index = [2]int{i, len(topic.Partitions)}
		topic.Partitions = append(topic.Partitions, p)
		t.indexes[at] = index
	}
	return &t.resp.Topics[index[0]].Partitions[index[1]]
}

func (t *shareResponseBuilder) failed() bool {
	for i := range t.resp.Topics {
		for j := range t.resp.Topics[i].Partitions {
			if p := &t.resp.Topics[i].Partitions[j]; p.ErrorCode != 0 || p.AcknowledgeErrorCode != 0 {
				return true
			}
		}
	}
	return false
}

// hintLeader sets the current leader and epoch if f is a leadership error.
func (t *shareResponseBuilder) hintLeader(at sharedPartition, f *fault, leader, epoch *int32) {
	t.leaders.fill(at, f, leader, epoch)
}

// end adds the endpoints of the leaders that hintLeader has named.
func (t *shareResponseBuilder) end() {
	for _, n := range t.leaders.brokers {
		t.resp.NodeEndpoints = append(t.resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{
			NodeID: int32(n.id),
			Host:   n.host,
			Port:   n.port,
			Rack:   n.rack,
		})
	}
}
