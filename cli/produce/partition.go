package produce

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/output"
)

// inputPartitioner keeps the partition of a record that has one. It partitions the others by key, or in turn.
func inputPartitioner() kgo.Partitioner {
	return kgo.BasicConsistentPartitioner(func(topic string) func(*kgo.Record, int) int {
		byKey, roundRobin := kgo.StickyKeyPartitioner(nil).ForTopic(topic), kgo.RoundRobinPartitioner().ForTopic(topic)
		return func(r *kgo.Record, partitions int) int {
			switch {
			case r.Partition >= 0:
				return int(r.Partition)
			case r.Key != nil:
				return byKey.Partition(r, partitions)
			}
			return roundRobin.Partition(r, partitions)
		}
	})
}

// explainProduceError adds the remedy to errors about a record's key or partition. r is nil if the
// line could not be parsed.
func explainProduceError(r *kgo.Record, err error) error {
	switch {
	case r == nil:
	case errors.Is(err, kerr.InvalidRecord) && r.Key == nil:
		return errors.New(output.ErrorText(err, "the topic's cleanup.policy is compact, and its records need a key (--key)"))
	case strings.Contains(err.Error(), "invalid record partitioning choice"): // franz-go has no type for it
		return fmt.Errorf("topic %s has no partition %d: add partitions, or partition by key with --partition -1", r.Topic, r.Partition)
	}
	return err
}
