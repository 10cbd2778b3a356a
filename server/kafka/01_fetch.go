package kafka

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/partition"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// A fetch passes through four steps: fetchSessions.begin expands the request to the partitions of its session
// that must be read, package partition reads them or waits for records, delayFetch applies the gates, and
// fetchSessions.end removes what the client already knows from the response.
//
// An idle partition is one of the session's in which the consumer has reached the high watermark. It is missing
// from the request, and "joins" the fetch if it changes. A gate delays records for a ZooKeeper-based consumer that
// may be losing their partition (fetchdelay.go). A live reset moves the offsets of a running group, and watches
// fetches to confirm that (liveresetfetches.go).

// fetchNamed authorizes each topic, including those of the session, and again after a long poll.
var fetchAPI = deduplicated(
	register(1, 18, (*handlers).fetch, checkedByHandler).frames(listFrames).withPrincipal(),
	func(req *kmsg.FetchRequest) {
		req.Topics = distinctPartitions(req.Topics, func(t *kmsg.FetchRequestTopic) (topicKey, *[]kmsg.FetchRequestTopicPartition) {
			return topicKey{name: t.Topic, id: t.TopicID}, &t.Partitions
		}, func(p *kmsg.FetchRequestTopicPartition) int32 { return p.Partition })
	},
)

// maxFetchWait caps a long poll, so that a dead connection is eventually detected.
const maxFetchWait = time.Minute

// fetchWait returns the long-poll timeout. It is capped at the SASL session's expiry, since the
// client must not receive later records.
func (c *call) fetchWait(millis int32) time.Duration {
	wait := min(time.Duration(millis)*time.Millisecond, maxFetchWait)
	if end, ok := c.login.Expiry(); ok {
		wait = min(wait, time.Until(end))
	}
	return max(wait, 0)
}

// fetch serves a full or incremental fetch (see fetchsession.go).
func (h *partitionHandlers) fetch(ctx context.Context, c *call, req *kmsg.FetchRequest) kmsg.Response {
	full := req.SessionEpoch <= beginSession
	v := h.deps.Views.View()
	inSession, code := h.sessions.begin(c.who(), req, v.ACLs(), time.Now())
	// The request's own weight excludes the partitions that its session has cached.
	if n := weightOf(req.Topics); inSession != nil && !full && n > transport.LightRequest {
		if h.unanswered.TryAcquire(c.host, n) {
			defer h.unanswered.Release(c.host, n)
		} else {
			h.sessions.abandon(inSession)
			code = kerr.FetchSessionIDNotFound.Code // forces a full fetch
		}
	}
	if code != 0 {
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.ErrorCode = code
		return resp
	}
	resp := h.fetchNamed(ctx, c, req, inSession)
	if inSession != nil {
		h.sessions.end(inSession, full, resp)
	}
	return resp
}

// fetchNamed reads every partition in the request, and those idle ones of its session that change.
// inSession is nil without a session. Fetch v0 and v1 get magic 0, v2 and v3 at most magic 1, and later versions
// the stored format.
func (h *partitionHandlers) fetchNamed(ctx context.Context, c *call, req *kmsg.FetchRequest, inSession *sessionFetch) *fetchResponse {
	resp := &fetchResponse{FetchResponse: req.ResponseKind().(*kmsg.FetchResponse)}
	throttled, hasIdle := h.throttle.fetchThrottled(c), inSession != nil && inSession.hasIdle
	names := topicNames(h.deps.Views.View(), req)
	fr := h.fetchOptions(c, req, inSession)
	partitionLimit := int32(math.MaxInt32) // bytes per partition
	if throttled {                         // still return end offsets, or the client would assume it has caught up
		fr.MaxWait, partitionLimit = 0, 0
	}
	var refused int
	fr.Items, refused = h.authorizedItems(c, req, names, partitionLimit)
	var results []partition.FetchResult
	var watched bool // by a live reset
	switch {
	case len(fr.Items) > 0 || hasIdle:
		if !hasIdle { // an idle partition is an established one
			h.awaitFetchable(ctx, &fr)
		}
		// A client without a session lists all its partitions each time. Its connection's listing still lets the
		// idle ones be watched instead of read.
		if inSession == nil {
			fr.Session = h.sessions.listing(c.fetchListing, len(fr.Items))
		}
		begun, listed := time.Now(), len(fr.Items)
		results = h.deps.Partitions.Fetch(ctx, &fr)
		names = appendJoined(req, names, fr.Items[listed:])
		c.spent.disk, c.spent.parked = time.Since(begun)-fr.Waited, fr.Waited
		watched = h.liveResets.record(c, h.deps.Views, fr.Items, results)
		c.spent.parked += h.delayFetch(ctx, c, &fr, results)
	case refused > 0: // nothing is read, but the response must carry the denials
	default: // the client is only closing its session
		return resp
	}
	gated := c.fetchGate != nil && c.fetchGate.NeedsAllPositions()
	resp.revisit = throttled || gated || watched
	throttled = throttled || h.throttle.fetchThrottled(c) // other connections may have used up the quota

	// A wait for object storage can outlast MaxWait, and with it the SASL session. fetchWait(1) is 0 only
	// once that session has expired.
	expired := fr.Waited > fr.MaxWait && c.fetchWait(1) == 0
	if throttled || expired {
		for i := range results {
			r := &results[i]
			r.Records, r.File, r.Aborted = nil, nil, nil
		}
	}
	c.countFetch(h.deps.Views.View(), fr.Items, results, inSession)
	h.addFetched(resp, c, req, names, fr.Items, results)
	return resp
}

// fetchOptions translates all of a request but its partitions.
func (h *partitionHandlers) fetchOptions(c *call, req *kmsg.FetchRequest, inSession *sessionFetch) partition.FetchRequest {
	fr := partition.FetchRequest{
		Version:  req.Version,
		MaxWait:  c.fetchWait(req.MaxWaitMillis),
		MinBytes: int(max(req.MinBytes, 0)), MaxBytes: h.cfg.FetchMaxBytes, Isolation: partition.Isolation(req.IsolationLevel),
	}
	fr.Memory = &c.responseMemory
	fr.Files = c.canSendfile
	fr.Rack = req.Rack
	fr.Listener = c.listener
	fr.Cursor = c.fetchCursor
	if inSession != nil {
		fr.Session, fr.Incremental = inSession.watch, true
	}
	fr.AnyReplica = req.ReplicaID == debuggingReplica || req.ReplicaState.ID == debuggingReplica // moved in v15
	fr.EveryBatch = kafkaext.IsMirror(c.clientID)
	if c.hasQuotas {
		fr.MaxBytes = h.throttle.maxFetchBytes(c, fr.MaxBytes)
	}
	if req.Version >= 3 {
		fr.MaxBytes = min(fr.MaxBytes, int(max(req.MaxBytes, 1)))
	}
	return fr
}

// authorizedItems lists the partitions of the topics that the caller may read, and counts the other topics.
func (h *partitionHandlers) authorizedItems(
	c *call,
	req *kmsg.FetchRequest,
	names []string,
	partitionLimit int32,
) (items []partition.FetchItem, refused int) {
	acls := h.aclChecker(c)
	for i := range req.Topics {
		if acls.refusesFetch(names[i]) != 0 {
			refused++
			continue
		}
		items = slices.Grow(items, len(req.Topics[i].Partitions))
		for j := range req.Topics[i].Partitions {
			p := &req.Topics[i].Partitions[j]
			items = append(items, partition.FetchItem{
				Topic: names[i], TopicID: req.Topics[i].TopicID, Partition: p.Partition, Offset: id.Offset(p.FetchOffset),
				LeaderEpoch: id.LeaderEpoch(p.CurrentLeaderEpoch), MaxBytes: int(min(max(p.PartitionMaxBytes, 0), partitionLimit)),
				LastFetchedEpoch: lastFetchedEpoch(req.Version, p),
			})
		}
	}
	return items, refused
}

// addFetched adds each partition of req to resp. results belong to asked, which is in the same order
// but lacks the topics that were refused.
func (h *partitionHandlers) addFetched(
	resp *fetchResponse,
	c *call,
	req *kmsg.FetchRequest,
	names []string,
	asked []partition.FetchItem,
	results []partition.FetchResult,
) {
	resp.files, resp.idle = make([]*partition.Stretch, 0, len(asked)), make([]bool, 0, len(asked))
	leaders := leaderHints{view: h.deps.Views.View(), self: h.cfg.ID, listener: c.listener}
	acls := h.aclChecker(c) // ACLs may have changed during the long poll
	for i := range req.Topics {
		forbidden := acls.refusesFetch(names[i])
		t := kmsg.NewFetchResponseTopic()
		t.Topic, t.TopicID = req.Topics[i].Topic, req.Topics[i].TopicID
		t.Partitions = slices.Grow(t.Partitions, len(req.Topics[i].Partitions))
		for j := range req.Topics[i].Partitions {
			p := &req.Topics[i].Partitions[j]
			r := partition.FetchResult{HighWatermark: -1, LastStable: -1, LogStart: -1}
			if len(asked) > 0 && asked[0].Topic == names[i] && asked[0].TopicID == t.TopicID && asked[0].Partition == p.Partition {
				r, asked, results = results[0], asked[1:], results[1:]
			} else if forbidden == 0 { // authorized only since the read
				forbidden = kerr.TopicAuthorizationFailed.Code
			}
			if forbidden != 0 {
				r = partition.FetchResult{HighWatermark: -1, LastStable: -1, LogStart: -1}
			}
			out := fetchedPartition(req, p.Partition, &r)
			if forbidden != 0 {
				out.ErrorCode = forbidden
			}
			if req.Version >= 16 &&
				(out.ErrorCode == kerr.NotLeaderForPartition.Code || out.ErrorCode == kerr.FencedLeaderEpoch.Code) {
				if leader, epoch, ok := leaders.find(names[i], t.TopicID, p.Partition); ok {
					out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leader, epoch
					out.ErrorCode = kerr.NotLeaderForPartition.Code // franz-go ignores the new leader with any other error
				}
			}
			t.Partitions = append(t.Partitions, out)
			resp.files, resp.idle = append(resp.files, r.File), append(resp.idle, r.Idle)
		}
		resp.Topics = append(resp.Topics, t)
	}
	for _, n := range leaders.brokers {
		resp.Brokers = append(resp.Brokers, kmsg.FetchResponseBroker{NodeID: int32(n.id), Host: n.host, Port: n.port, Rack: n.rack})
	}
}

// appendJoined adds the idle partitions that joined a fetch to its request and to its topic names.
func appendJoined(req *kmsg.FetchRequest, names []string, joined []partition.FetchItem) []string {
	for i := range joined {
		item := &joined[i]
		if last := len(names) - 1; last < 0 || names[last] != item.Topic || req.Topics[last].TopicID != item.TopicID {
			t := kmsg.NewFetchRequestTopic()
			t.TopicID = item.TopicID
			if req.Version < 13 {
				t.Topic = item.Topic
			}
			req.Topics, names = append(req.Topics, t), append(names, item.Topic)
		}
		t := &req.Topics[len(names)-1]
		t.Partitions = append(t.Partitions, kmsg.FetchRequestTopicPartition{Partition: item.Partition})
	}
	return names
}

// lastFetchedEpoch returns the epoch that the client wants checked against the log, or nil.
func lastFetchedEpoch(version int16, p *kmsg.FetchRequestTopicPartition) *id.LeaderEpoch {
	if version < 12 || p.LastFetchedEpoch < 0 {
		return nil
	}
	return new(id.LeaderEpoch(p.LastFetchedEpoch))
}

// refusesFetch returns the authorization error code for reading a topic, or 0. An unresolved topic
// ID (empty name) passes, and fails in the read.
func (a *aclChecker) refusesFetch(topic string) int16 {
	if a == nil || topic == "" {
		return 0
	}
	return a.refuses(permission{acl.Read, acl.Topic, topic})
}

// topicNames returns the request's topic names, resolving IDs from v13 on. An unknown ID yields "".
func topicNames(v *state.View, req *kmsg.FetchRequest) []string {
	names := make([]string, len(req.Topics))
	for i := range req.Topics {
		if req.Version < 13 {
			names[i] = req.Topics[i].Topic
		} else if t, ok := v.TopicByID(req.Topics[i].TopicID); ok {
			names[i] = t.Name
		}
	}
	return names
}

// fetchResponse is a Fetch response whose records may be file ranges. files has one entry per partition, in
// response order, and so has idle until fetchSessions.end has used it.
type fetchResponse struct {
	*kmsg.FetchResponse
	files []*partition.Stretch // nil for a partition whose records are not a file range
	idle  []bool               // the partition is now idle in its session
	// revisit makes the session's next fetch list all partitions: the quota has altered their limits, or a gate or a reset follows them.
	revisit bool
}

func fetchedPartition(req *kmsg.FetchRequest, n int32, r *partition.FetchResult) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition, p.ErrorCode = n, oldCode(codeOf(r.Err), req.Version, fetchCodes)
	p.HighWatermark, p.LastStableOffset, p.LogStartOffset = int64(r.HighWatermark), int64(r.LastStable), int64(r.LogStart)
	p.RecordBatches = r.Records
	if p.RecordBatches == nil {
		p.RecordBatches = []byte{} // null records kill old clients
	}
	if r.Nearby != nil {
		p.PreferredReadReplica = int32(*r.Nearby)
	}
	if r.Diverging != nil {
		p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = int32(r.Diverging.Epoch), int64(r.Diverging.End)
	}
	if req.IsolationLevel == 1 {
		p.AbortedTransactions = aborted(r.Aborted)
	}
	return p
}

func aborted(in []partition.AbortedTransaction) []kmsg.FetchResponseTopicPartitionAbortedTransaction {
	out := make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, len(in)) // null means read_uncommitted
	for i, t := range in {
		out[i].ProducerID, out[i].FirstOffset = t.ProducerID, int64(t.First)
	}
	return out
}
