package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// leaderHints collects current leaders for a response (KIP-951), which saves the client a Metadata
// request. It omits this broker and leaders that clients cannot reach.
type leaderHints struct {
	view     *state.View
	self     id.BrokerID
	listener string
	brokers  []node // endpoints of the hinted leaders, without duplicates
}

// find returns a partition's leader and records its endpoint. ok is false if there is no useful
// hint.
func (l *leaderHints) find(topic string, tid id.TopicID, partition int32) (leader, epoch int32, ok bool) {
	if t, known := l.view.Topic(topic); !known || tid != (id.TopicID{}) && t.ID != tid {
		return 0, 0, false
	}
	p, known := l.view.Partition(topic, partition)
	if !known || p.Leader == l.self {
		return 0, 0, false
	}
	b, known := l.view.Broker(p.Leader)
	if !known || !usable(b) {
		return 0, 0, false
	}
	for i := range l.brokers {
		if l.brokers[i].id == b.ID {
			return int32(p.Leader), int32(p.LeaderEpoch), true
		}
	}
	n, ok := nodeOf(b, l.listener)
	if !ok {
		return 0, 0, false
	}
	l.brokers = append(l.brokers, n)
	return int32(p.Leader), int32(p.LeaderEpoch), true
}

// fill sets leader and epoch if f is a leadership error and a hint is available.
func (l *leaderHints) fill(at sharedPartition, f *fault, leader, epoch *int32) {
	if f == nil || f.code != kerr.NotLeaderForPartition.Code && f.code != kerr.FencedLeaderEpoch.Code {
		return
	}
	if t, ok := l.view.TopicByID(at.topic); ok {
		if id, e, ok := l.find(t.Name, t.ID, at.partition); ok {
			*leader, *epoch = id, e
		}
	}
}
