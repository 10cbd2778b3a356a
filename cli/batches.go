package cli

import (
	"context"
	"iter"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/internal/base/batch"
)

// This file splits the requests that may name all partitions of a cluster.

// topicBatches yields parts of a set that each fit in one request.
func topicBatches(all kadm.TopicsSet) iter.Seq[kadm.TopicsSet] {
	const partitionBytes = 4
	size := func(topic string) int { return len(topic) + partitionBytes*len(all[topic]) }
	return func(yield func(kadm.TopicsSet) bool) {
		for topics := range batch.Split(all.Topics(), size) {
			some := kadm.TopicsSet{}
			for _, topic := range topics {
				some[topic] = all[topic]
			}
			if !yield(some) {
				return
			}
		}
	}
}

// requestByTopic sends a request for each of the topicBatches, and merges the results, which are maps by topic.
func requestByTopic[M ~map[string]V, V any](all kadm.TopicsSet, request func(kadm.TopicsSet) (M, error)) (M, error) {
	results := M{}
	for some := range topicBatches(all) {
		got, err := request(some)
		if err != nil {
			return nil, err
		}
		maps.Copy(results, got)
	}
	return results, nil
}

// reassignmentsOf lists the reassignments of any number of partitions.
func reassignmentsOf(ctx context.Context, adm *kadm.Client, all kadm.TopicsSet) (kadm.ListPartitionReassignmentsResponses, error) {
	return requestByTopic(all, func(some kadm.TopicsSet) (kadm.ListPartitionReassignmentsResponses, error) {
		return adm.ListPartitionReassignments(ctx, some)
	})
}
