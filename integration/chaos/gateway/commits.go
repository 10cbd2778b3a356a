package gateway

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file handles the offset commits that a gateway relays. Each is recorded in the run's Journal, unless an active
// fault fails it. The exchange e tells the relay (kafka.go) what to do: respond with a substitute and keep the
// request from the broker, lose the response, or call inspect with it.

// prepareCommit fails or records an OffsetCommit or TxnOffsetCommit request.
func (g *Gateway) prepareCommit(e *exchange) {
	fails := g.tryInject(FailCommit)
	if fails {
		e.substitute = g.rejection(e.message)
		return
	}
	e.loseResponse = g.tryInject(LoseCommitResponse)
	var group, memberID string
	awaited := map[Partition]func(accepted bool){}
	record := func(topic string, id [16]byte, number int32, offset int64) {
		p := Partition{group, g.topicName(topic, id), number}
		// A ZooKeeper-based member that commits to Kafka does not name itself.
		c := Commit{Offset: offset, Member: cmp.Or(memberID, g.registration(group)), Transactional: e.key == kmsg.TxnOffsetCommit}
		awaited[p] = g.Journal.commit(p, holder{g.Instance, memberID}, c)
	}
	switch req := e.message.(type) {
	case *kmsg.OffsetCommitRequest:
		group, memberID = req.Group, req.MemberID
		if req.Generation < 0 { // the old high-level consumer sends its ID, which no coordinator knows
			memberID = ""
		}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				record(t.Topic, t.TopicID, p.Partition, p.Offset)
			}
		}
	case *kmsg.TxnOffsetCommitRequest:
		group, memberID = req.Group, req.MemberID
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				record(t.Topic, t.TopicID, p.Partition, p.Offset)
			}
		}
	}
	e.inspect = func(resp kmsg.Response) bool {
		eachCommitResult(resp, func(topic string, id [16]byte, number int32, code int16) {
			if answered := awaited[Partition{group, g.topicName(topic, id), number}]; answered != nil {
				answered(code == 0)
			}
		})
		return false
	}
}

func eachCommitResult(response kmsg.Response, visit func(topic string, id [16]byte, number int32, code int16)) {
	switch resp := response.(type) {
	case *kmsg.OffsetCommitResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				visit(t.Topic, t.TopicID, p.Partition, p.ErrorCode)
			}
		}
	case *kmsg.TxnOffsetCommitResponse:
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				visit(t.Topic, t.TopicID, p.Partition, p.ErrorCode)
			}
		}
	}
}

// rejection returns a failure that a healthy cluster may give this client at any time. A member of a classic group
// gets REBALANCE_IN_PROGRESS, which libraries pass on to the application. Other clients never get that error.
func (g *Gateway) rejection(request kmsg.Request) kmsg.Response {
	code := kerr.CoordinatorNotAvailable.Code
	response := request.ResponseKind()
	switch resp := response.(type) {
	case *kmsg.OffsetCommitResponse:
		req := request.(*kmsg.OffsetCommitRequest)
		if g.isClassicMember(req.MemberID) {
			code = kerr.RebalanceInProgress.Code
		}
		for _, t := range req.Topics {
			topic := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for _, p := range t.Partitions {
				topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, topic)
		}
	case *kmsg.TxnOffsetCommitResponse:
		for _, t := range request.(*kmsg.TxnOffsetCommitRequest).Topics {
			topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for _, p := range t.Partitions {
				topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, topic)
		}
	}
	return response
}
