package console

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// byLeader groups partitions by leader and calls ask concurrently for each. It skips leaderless
// partitions.
func byLeader(v *visit, of []id.TopicPartition, ask func(leader id.BrokerID, led []id.TopicPartition)) {
	led := map[id.BrokerID][]id.TopicPartition{}
	for _, tp := range of {
		if p, ok := v.view.Partition(tp.Topic, tp.Partition); ok && p.Leader != id.NoBroker {
			led[p.Leader] = append(led[p.Leader], tp)
		}
	}
	var wg sync.WaitGroup
	for leader, partitions := range led {
		wg.Go(func() { ask(leader, partitions) })
	}
	wg.Wait()
}

// offsetsAt returns each partition's first offset at or after timestamp ms, or -1 if there is none.
// Partitions whose lookup fails are omitted.
func offsetsAt(v *visit, of []id.TopicPartition, ms int64) map[id.TopicPartition]id.Offset {
	// The count lengthens the page's refresh interval (visit.pause).
	v.partitions += len(of)
	out := make(map[id.TopicPartition]id.Offset, len(of))
	var mu sync.Mutex
	byLeader(v, of, func(leader id.BrokerID, led []id.TopicPartition) {
		req, at := kmsg.NewPtrListOffsetsRequest(), map[string]int{}
		req.SetVersion(7)
		req.ReplicaID = -1
		for _, tp := range led {
			i, ok := at[tp.Topic]
			if !ok {
				i = len(req.Topics)
				at[tp.Topic] = i
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
			}
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = tp.Partition, ms
			req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
		}
		resp, err := ask[*kmsg.ListOffsetsResponse](v, leader, req)
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 {
					out[id.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = id.Offset(p.Offset)
				}
			}
		}
	})
	return out
}
