package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// layout is the input of a reassignment plan: replica sizes, and the placement that results from the
// reassignments in progress. brokers has only the live brokers. A partition in moving appears in parts with
// its target replicas. A size is that of the largest replica plus its growth; see growthOf.
type layout struct {
	parts   []balance.Partition // each with the size of a new replica
	brokers []balance.Broker
	dirs    brokerDirs
	moving  []balance.Move // the reassignments in progress
	toElect kadm.TopicsSet // the partitions whose preferred leader is in sync but does not lead
	topics  kadm.TopicDetails
}

func fetchLayout(ctx context.Context, cl *kgo.Client) (l layout, err error) {
	// Metadata lists both old and new replicas during a reassignment. One may start or finish
	// concurrently, so list reassignments both before and after Metadata.
	inProgress := map[id.TopicPartition]balance.Move{}
	if err := addReassignments(ctx, cl, inProgress); err != nil {
		return l, err
	}
	m, err := kadm.NewClient(cl).Metadata(ctx)
	if err != nil {
		return l, err
	}
	if err := addReassignments(ctx, cl, inProgress); err != nil {
		return l, err
	}
	if l.dirs, err = describeDirs(ctx, cl); err != nil {
		return l, err
	}
	l.topics = m.Topics
	sizes := map[id.TopicPartition]int64{}
	for _, b := range m.Brokers {
		one := balance.Broker{ID: b.NodeID, Rack: deref(b.Rack)}
		for _, dir := range l.dirs[b.NodeID] {
			one.Disk += dir.TotalBytes
			for tp, p := range replicasIn(dir) {
				sizes[tp] = max(sizes[tp], p.Size+growthOf(p))
			}
		}
		l.brokers = append(l.brokers, one)
	}
	if err := checkReplicasVisible(ctx, cl, m.Topics, sizes); err != nil {
		return l, err
	}
	for _, t := range m.Topics.Sorted() {
		if t.Err != nil {
			return l, fmt.Errorf("topic %s: %w", t.Topic, t.Err)
		}
		for _, p := range t.Partitions.Sorted() {
			tp := id.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if move, moves := inProgress[tp]; moves {
				p.Replicas, move.Bytes = move.To, sizes[tp]
				l.moving = append(l.moving, move)
			} else if needsElection(p) {
				l.toElect.Add(t.Topic, p.Partition)
			}
			l.parts = append(l.parts, balance.Partition{Topic: t.Topic, Number: p.Partition, Replicas: p.Replicas, Bytes: sizes[tp]})
		}
	}
	return l, nil
}

func needsElection(p kadm.PartitionDetail) bool {
	return len(p.Replicas) > 0 && p.Leader != p.Replicas[0] && slices.Contains(p.ISR, p.Replicas[0])
}

// partitions returns all partitions of the cluster.
func (l layout) partitions() (all kadm.TopicsSet) {
	for _, p := range l.parts {
		all.Add(p.Topic, p.Number)
	}
	return all
}

// checkReplicasVisible fails if brokers hold replicas of a topic that the user may not describe: the
// plan would leave them in place, even on a broker being removed. Any other unlisted topic was just
// created or deleted.
func checkReplicasVisible(ctx context.Context, cl *kgo.Client, listed kadm.TopicDetails, replicas map[id.TopicPartition]int64) error {
	others := map[string]string{}
	for tp := range replicas {
		if !listed.Has(tp.Topic) {
			others[tp.Topic] = "topic " + tp.Topic + ", which has replicas on the brokers"
		}
	}
	return checkDescribeAllowed(ctx, cl, others)
}

// checkAllTopicsVisible fails if a topic could exist that the user may not describe. A topic is
// subject to the same ACLs as the most specific pattern that matches it, so it suffices to test one
// name per pattern and one name that matches none.
func checkAllTopicsVisible(ctx context.Context, cl *kgo.Client) error {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	} else if err != nil {
		return fmt.Errorf("check topic permissions: %w", err)
	}
	const unused = "_.any-other-name"
	names := map[string]string{unused: "every topic"}
	for _, r := range resp.Resources {
		if r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
			names[r.ResourceName+unused] = "topics with the prefix " + r.ResourceName
		} else if r.ResourceName != "*" {
			names[r.ResourceName] = "topic " + r.ResourceName
		}
	}
	return checkDescribeAllowed(ctx, cl, names)
}

// checkDescribeAllowed fails if the user may not describe one of the topics, which need not exist.
// names maps each topic to its description in the error message.
func checkDescribeAllowed(ctx context.Context, cl *kgo.Client, names map[string]string) error {
	for some := range batch.Names(slices.Sorted(maps.Keys(names))) {
		req := kmsg.NewPtrMetadataRequest()
		for _, name := range some {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				return fmt.Errorf("not authorized to describe %s: planning requires the Describe permission on all topics",
					names[deref(t.Topic)])
			}
		}
	}
	return nil
}

// addReassignments records all reassignments in progress.
func addReassignments(ctx context.Context, cl *kgo.Client, inProgress map[id.TopicPartition]balance.Move) error {
	moves, err := movesInProgress(ctx, cl)
	for _, m := range moves {
		inProgress[id.TopicPartition{Topic: m.Topic, Partition: m.Number}] = m
	}
	return err
}

// movesInProgress lists all reassignments, without sizes. kadm can list them only for given partitions.
func movesInProgress(ctx context.Context, cl *kgo.Client) (moves []balance.Move, err error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list reassignments: %w", err)
	}
	without := func(all, some []int32) []int32 {
		return slices.DeleteFunc(slices.Clone(all), func(b int32) bool { return slices.Contains(some, b) })
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			original := balance.Partition{Topic: t.Topic, Number: p.Partition, Replicas: without(p.Replicas, p.AddingReplicas)}
			moves = append(moves, balance.Move{Partition: original, To: without(p.Replicas, p.RemovingReplicas)})
		}
	}
	return moves, nil
}
