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

// listedPartitions holds the partitions of ListOffsets responses. Those whose lookup has failed are omitted.
type listedPartitions map[id.TopicPartition]*kmsg.ListOffsetsResponseTopicPartition

// listOffsets sends each leader a request with the entries that lookup returns for its partitions.
func listOffsets(v *visit, of []id.TopicPartition, version int16, lookup func(partition int32) kmsg.ListOffsetsRequestTopicPartition) listedPartitions {
	// The count lengthens the page's refresh interval (visit.pause).
	v.partitions += len(of)
	out := make(listedPartitions, len(of))
	var mu sync.Mutex
	byLeader(v, of, func(leader id.BrokerID, led []id.TopicPartition) {
		req, at := kmsg.NewPtrListOffsetsRequest(), map[string]int{}
		req.SetVersion(version)
		req.ReplicaID = -1
		for _, tp := range led {
			i, ok := at[tp.Topic]
			if !ok {
				i = len(req.Topics)
				at[tp.Topic] = i
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
			}
			req.Topics[i].Partitions = append(req.Topics[i].Partitions, lookup(tp.Partition))
		}
		resp, err := ask[*kmsg.ListOffsetsResponse](v, leader, req)
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, t := range resp.Topics {
			for i, p := range t.Partitions {
				if p.ErrorCode == 0 {
					out[id.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = &t.Partitions[i]
				}
			}
		}
	})
	return out
}

// lookupOf returns the lookup function of listOffsets for a timestamp.
func lookupOf(timestamp int64) func(int32) kmsg.ListOffsetsRequestTopicPartition {
	return func(partition int32) kmsg.ListOffsetsRequestTopicPartition {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = partition, timestamp
		return p
	}
}

func (l listedPartitions) offsets() map[id.TopicPartition]id.Offset {
	out := make(map[id.TopicPartition]id.Offset, len(l))
	for tp, p := range l {
		out[tp] = id.Offset(p.Offset)
	}
	return out
}

// offsetsAt returns each partition's offset for request.Earliest or request.Latest. Partitions whose lookup fails are
// omitted.
func offsetsAt(v *visit, of []id.TopicPartition, timestamp int64) map[id.TopicPartition]id.Offset {
	return listOffsets(v, of, 7, lookupOf(timestamp)).offsets()
}
