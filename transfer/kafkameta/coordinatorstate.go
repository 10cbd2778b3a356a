package kafkameta

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// CoordinatorState is what one broker's group and transaction coordinators last held: the content of the internal
// partitions that it led.
type CoordinatorState struct {
	Broker       id.BrokerID
	Ends         map[string]id.Offset // of each partition that was read, by topic-partition
	Groups       []Group
	Transactions []Transaction
}

// Group is a group in __consumer_offsets.
type Group struct {
	Name                           string
	Partition                      int32 // of the internal topic
	Generation                     int32 // 0: it has only offsets
	ChangedMs                      int64 `json:",omitempty"` // when the members last changed; unknown before Kafka 2.1
	ProtocolType, Protocol, Leader string
	Members                        []*state.Member
	Offsets                        []Offset
	Pending                        map[int64][]Offset `json:",omitempty"` // by producer id: offsets that await a transaction marker
}

// Offset is a committed offset.
type Offset struct {
	Topic       string
	Partition   int32
	Offset      id.Offset
	LeaderEpoch id.LeaderEpoch
	Metadata    string `json:",omitempty"`
	CommitMs    int64
	ExpireMs    int64 `json:",omitempty"` // 0: by the broker's retention
}

// Transaction is a transactional id in __transaction_state.
type Transaction struct {
	ID         string
	Partition  int32 // of the internal topic
	Producer   state.ProducerEpoch
	TimeoutMs  int32
	State      kmsg.TransactionState
	StartMs    int64
	UpdatedMs  int64 `json:",omitempty"`
	Partitions map[string][]int32
}

// ReadCoordinatorState decodes the internal partitions that a broker last led, or may have. Its memory grows
// with the number of keys, not of records. corrupt is as in kafkalog.Dir.
func ReadCoordinatorState(ctx context.Context, c *Cluster, broker id.BrokerID, logDirs []string, corrupt ...string) (*CoordinatorState, error) {
	return CoordinatorCache("").Read(ctx, c, broker, logDirs, corrupt...)
}

// Read is ReadCoordinatorState, but reads only the records that Prepare has not.
func (cache CoordinatorCache) Read(ctx context.Context, c *Cluster, broker id.BrokerID, logDirs []string, corrupt ...string) (*CoordinatorState, error) {
	paths, err := internalReplicas(logDirs)
	if err != nil {
		return nil, err
	}
	s := &CoordinatorState{Broker: broker, Ends: map[string]id.Offset{}}
	for _, name := range []string{OffsetsTopic, TransactionsTopic} {
		t, _ := c.Topic(name)
		for n, p := range t.Partitions {
			tp := id.TopicPartition{Topic: name, Partition: int32(n)}
			if paths[tp] == "" || !slices.Contains(c.candidates(p), broker) {
				continue // Build reports a partition that no broker has read
			}
			l, _, err := cache.replay(ctx, tp, paths[tp], 0, corrupt)
			if err == nil {
				err = l.AddTo(s)
			}
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", paths[tp], err)
			}
		}
	}
	return s, nil
}

func internalReplicas(logDirs []string) (map[id.TopicPartition]string, error) {
	paths := map[id.TopicPartition]string{}
	for _, dir := range logDirs {
		found, err := kafkalog.ListReplicas(dir)
		if err != nil {
			return nil, err
		}
		maps.Copy(paths, found)
	}
	maps.DeleteFunc(paths, func(tp id.TopicPartition, _ string) bool { return !Internal(tp.Topic) })
	return paths, nil
}
