package broker

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// newLeaders gathers where clients that came to the wrong broker find their partitions (KIP-951), so that they need not ask for
// Metadata first. A leader that clients cannot reach, or this broker itself, is no news.
type leaderHints struct {
	view     *state.View
	self     id.BrokerID
	listener string
	brokers  []node // each once
}

// find returns who leads a partition; ok false: nothing that would help.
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

// tell says who leads a partition, when an error is that this broker does not.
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
