package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// shareScenario drives a share group (KIP-932) and records the responses. It records partition
// counts rather than assignments. A step with an empty description is not recorded.
type shareScenario struct {
	*scenario
	group        string
	epoch        map[string]int32 // last member epoch received, by member
	sessionEpoch map[string]int32 // next share session epoch, by member
	topic        id.TopicID
}

type shareBeat = kmsg.ShareGroupHeartbeatRequest

func newShareScenario(t *testing.T, addr string) *shareScenario {
	top := map[int16]int16{8: 9, 9: 9, 11: 9, 15: 6, 16: 5, 42: 2, 68: 1, 69: 1, 76: 1, 77: 1, 78: 2, 79: 2, 90: 1, 91: 0, 92: 0}
	e := &shareScenario{scenario: &scenario{t: t, addr: addr, versions: top, conns: map[string]*client{}, ids: map[string]string{}}}
	e.awaitCoordinator()
	return e
}

func (e *shareScenario) begin(group string) {
	e.note("---- %s", group)
	e.group, e.epoch, e.sessionEpoch = group, map[string]int32{}, map[string]int32{}
}

func (e *shareScenario) joining(req *shareBeat) {
	req.MemberEpoch, req.SubscribedTopicNames = 0, []string{"t"}
}

func (e *shareScenario) beat(name, what string, modify func(*shareBeat)) *kmsg.ShareGroupHeartbeatResponse {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrShareGroupHeartbeatRequest()).(*shareBeat)
	req.GroupID, req.MemberID, req.MemberEpoch = e.group, name, e.epoch[name]
	if modify != nil {
		modify(req)
	}
	resp := roundTrip[*kmsg.ShareGroupHeartbeatResponse](e.conn("tool"), req)
	if what == "" {
		return resp
	}
	if resp.ErrorCode != 0 {
		e.note("%s %s: error %d, epoch %d: %s", name, what, resp.ErrorCode, resp.MemberEpoch, messageText(resp.ErrorMessage))
		return resp
	}
	e.note("%s %s: epoch above 0 %v, member %s", name, what, resp.MemberEpoch > 0, messageText(resp.MemberID))
	e.epoch[name] = max(0, resp.MemberEpoch)
	return resp
}

// awaitAssignment heartbeats until a member has that many partitions. Kafka assigns asynchronously.
func (e *shareScenario) awaitAssignment(name string, partitions int) {
	e.t.Helper()
	waitFor(e.t, func() bool {
		resp := e.beat(name, "", func(r *shareBeat) { r.SubscribedTopicNames = []string{"t"} })
		e.epoch[name] = resp.MemberEpoch
		n := 0
		if resp.Assignment != nil {
			for _, t := range resp.Assignment.TopicPartitions {
				n += len(t.Partitions)
			}
		}
		return n == partitions
	})
	e.note("%s has %d partitions", name, partitions)
}

func (e *shareScenario) offsets(topics ...string) {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrDescribeShareGroupOffsetsRequest()).(*kmsg.DescribeShareGroupOffsetsRequest)
	for _, name := range []string{e.group, "nobody"} {
		g := kmsg.NewDescribeShareGroupOffsetsRequestGroup()
		g.GroupID = name
		for _, t := range topics {
			g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t, Partitions: []int32{0, 1}})
		}
		req.Groups = append(req.Groups, g)
	}
	for _, g := range roundTrip[*kmsg.DescribeShareGroupOffsetsResponse](e.conn("tool"), req).Groups {
		e.note("offsets of %s in %v: %d %s", g.GroupID, topics, g.ErrorCode, messageText(g.ErrorMessage))
		for _, t := range g.Topics {
			slices.SortFunc(t.Partitions, func(a, b kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition) int {
				return int(a.Partition - b.Partition)
			})
			for _, p := range t.Partitions {
				e.note("  %s-%d: begun %v, lag %d, error %d", t.Topic, p.Partition, p.StartOffset >= 0, p.Lag, p.ErrorCode) // Kafka advances the start offset at unpredictable times
			}
		}
	}
}

type ackBatch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func acks(of ...int64) (out []ackBatch) { // triples of first offset, last offset and type: 1 accept, 2 release, 3 reject, 4 renew
	for ; len(of) > 0; of = of[3:] {
		out = append(out, ackBatch{FirstOffset: of[0], LastOffset: of[1], AcknowledgeTypes: []int8{int8(of[2])}})
	}
	return out
}

// fetch is a ShareFetch of partition 0.
func (e *shareScenario) fetch(name, what string, ackBatches []ackBatch, modify func(*kmsg.ShareFetchRequest)) *kmsg.ShareFetchResponse {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrShareFetchRequest()).(*kmsg.ShareFetchRequest)
	req.GroupID, req.MemberID, req.ShareSessionEpoch = &e.group, &name, e.sessionEpoch[name]
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.MaxRecords, req.BatchSize = 500, 1, 1<<20, 500, 500
	if e.sessionEpoch[name] == 0 || ackBatches != nil {
		req.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: e.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: ackBatches}}}}
	}
	if modify != nil {
		modify(req)
	}
	resp := roundTrip[*kmsg.ShareFetchResponse](e.conn(name), req)
	if what == "" {
		return resp
	}
	e.note("%s %s: %d %s, lock %d", name, what, resp.ErrorCode, messageText(resp.ErrorMessage), resp.AcquisitionLockTimeoutMillis)
	if resp.ErrorCode == 0 {
		e.sessionEpoch[name] = req.ShareSessionEpoch + 1
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			e.note("  %d: error %d, acknowledged %d, records %v, acquired %v", p.Partition, p.ErrorCode, p.AcknowledgeErrorCode, len(p.Records) > 0, acquiredText(p.AcquiredRecords))
		}
	}
	return resp
}

// acquire is a fetch that must return records. Kafka redelivers released records only after it has
// persisted their state, which can outlast a fetch, so an empty response from Kafka is retried.
func (e *shareScenario) acquire(name, what string, ackBatches []ackBatch, modify func(*kmsg.ShareFetchRequest)) {
	e.t.Helper()
	n := len(e.lines)
	waitFor(e.t, func() bool {
		e.lines = e.lines[:n]
		resp := e.fetch(name, what, ackBatches, modify)
		ackBatches = nil
		if e.kafka == nil || resp.ErrorCode != 0 {
			return true
		}
		return slices.ContainsFunc(resp.Topics, func(t kmsg.ShareFetchResponseTopic) bool {
			p := t.Partitions[0]
			return len(p.AcquiredRecords) > 0 || p.ErrorCode != 0 || p.AcknowledgeErrorCode != 0
		})
	})
}

func acquiredText(all []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) string {
	var out []string
	for _, a := range all {
		out = append(out, fmt.Sprintf("%d-%d (%d)", a.FirstOffset, a.LastOffset, a.DeliveryCount))
	}
	return strings.Join(out, " ")
}

func (e *shareScenario) acknowledge(name, what string, ackBatches []ackBatch, modify func(*kmsg.ShareAcknowledgeRequest)) {
	e.t.Helper()
	req := e.versioned(kmsg.NewPtrShareAcknowledgeRequest()).(*kmsg.ShareAcknowledgeRequest)
	req.GroupID, req.MemberID, req.ShareSessionEpoch = &e.group, &name, e.sessionEpoch[name]
	p := kmsg.NewShareAcknowledgeRequestTopicPartition()
	for _, b := range ackBatches {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
	}
	req.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: e.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}}
	if modify != nil {
		modify(req)
	}
	resp := roundTrip[*kmsg.ShareAcknowledgeResponse](e.conn(name), req)
	e.note("%s %s: %d %s, lock %d", name, what, resp.ErrorCode, messageText(resp.ErrorMessage), resp.AcquisitionLockTimeoutMillis)
	if resp.ErrorCode == 0 {
		e.sessionEpoch[name] = req.ShareSessionEpoch + 1
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			e.note("  %d: error %d", p.Partition, p.ErrorCode)
		}
	}
}

// produce appends batches of 5 records to partition 0 of t.
func (e *shareScenario) produce(batches int) {
	e.t.Helper()
	for range batches {
		if p := produceResult(e.conn("tool"), produceOne(9, -1, "t", 0, batch(e.t, "a", "b", "c", "d", "e"))); p.ErrorCode != 0 {
			e.t.Fatalf("produce: %d", p.ErrorCode)
		}
	}
}

func (e *shareScenario) records() {
	waitFor(e.t, func() bool { // Kafka initializes a share partition asynchronously
		resp := e.fetch("a", "", nil, nil)
		if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions[0].AcquiredRecords) == 0 {
			return false
		}
		e.note("a has %s", acquiredText(resp.Topics[0].Partitions[0].AcquiredRecords))
		return true
	})
	e.sessionEpoch["a"] = 1
	e.fetch("a", "finds nothing more", nil, nil)
	e.acquire("a", "accepts, releases and rejects", acks(0, 3, 1, 4, 5, 2, 6, 6, 3), nil)
	e.offsets("t")
	e.fetch("a", "accepts an accepted record", acks(0, 0, 1), nil)
	e.fetch("a", "accepts a rejected record", acks(6, 6, 1), nil)
	e.fetch("a", "accepts an undelivered offset", acks(100, 100, 1), nil)
	e.fetch("a", "accepts beyond its acquired range", acks(18, 21, 1), nil)
	e.fetch("a", "accepts out of order", acks(9, 9, 1, 8, 8, 1), nil)
	e.fetch("a", "accepts twice", acks(8, 9, 1, 9, 9, 1), nil)
	e.fetch("a", "sends an unknown acknowledge type", acks(8, 8, 7), nil)
	e.fetch("a", "renews without IsRenewAck", acks(8, 8, 4), nil)
	e.fetch("a", "renews and fetches", acks(8, 8, 4), func(r *kmsg.ShareFetchRequest) { r.IsRenewAck = true })
	e.fetch("a", "renews", acks(8, 8, 4), func(r *kmsg.ShareFetchRequest) {
		r.IsRenewAck, r.MaxBytes, r.MaxRecords, r.MinBytes, r.MaxWaitMillis = true, 0, 0, 0, 0
	})
	e.acknowledge("a", "accepts", acks(4, 4, 1), nil)
	e.acknowledge("a", "releases again", acks(5, 5, 2), nil)
	e.acquire("a", "gets the last delivery", nil, nil)
	e.acknowledge("a", "releases at the delivery limit", acks(5, 5, 2), nil)
	e.fetch("a", "does not get it again", nil, nil)
	e.acknowledge("a", "accepts nothing", nil, nil)
	e.offsets("t")
}

func (e *shareScenario) sessions() {
	at := func(epoch int32) func(*kmsg.ShareFetchRequest) {
		return func(r *kmsg.ShareFetchRequest) { r.ShareSessionEpoch = epoch }
	}
	now := e.sessionEpoch["a"]
	e.fetch("b", "fetches without a session", nil, at(3))
	e.fetch("a", "sends a stale session epoch", nil, at(now-1))
	e.sessionEpoch["a"] = now
	e.fetch("a", "sends a future session epoch", nil, at(now+1))
	e.sessionEpoch["a"] = now
	e.fetch("b", "acknowledges while opening a session", acks(8, 8, 1), at(0))
	e.fetch("b", "begins", nil, at(0))
	e.fetch("b", "accepts another member's record", acks(8, 8, 1), nil)
	e.acknowledge("b", "acknowledges with epoch 0", acks(8, 8, 1), func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = 0 })
	e.acknowledge("c", "closes an unknown session", nil, func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = -1 })
	e.acknowledge("a", "ends its session", acks(7, 7, 1), func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = -1 })
	e.sessionEpoch["a"] = now
	e.fetch("a", "fetches in the closed session", nil, nil)
	e.acquire("b", "acquires the released records", nil, nil)
	e.produce(4)
	e.acquire("b", "acquires six, rounded up to a batch", nil, func(r *kmsg.ShareFetchRequest) { r.MaxRecords = 6 })
	e.acquire("b", "acquires exactly three", nil, func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.ShareAcquireMode = 3, 1 })
	e.acquire("b", "acquires the rest with a small batch size", nil, func(r *kmsg.ShareFetchRequest) { r.BatchSize = 2 })
	e.offsets("t")
}
