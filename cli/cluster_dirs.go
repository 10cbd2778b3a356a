package cli

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/balance"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// This file implements the last step of `cluster balance`: moving replicas between the log
// directories of each broker.

// brokerDirs maps broker IDs to their online log directories.
type brokerDirs map[int32][]kmsg.DescribeLogDirsResponseDir

// describeDirs sends DescribeLogDirs to all live brokers. It avoids kadm, which omits disk sizes.
func describeDirs(ctx context.Context, cl *kgo.Client) (brokerDirs, error) {
	all := brokerDirs{}
	for _, shard := range cl.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		resp, _ := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		if shard.Err == nil {
			shard.Err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if shard.Err != nil {
			return nil, fmt.Errorf("get replica sizes of broker %d: %w", shard.Meta.NodeID, shard.Err)
		}
		all[shard.Meta.NodeID] = slices.DeleteFunc(resp.Dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return d.ErrorCode != 0 })
	}
	return all, nil
}

func replicasIn(dir kmsg.DescribeLogDirsResponseDir) iter.Seq2[id.TopicPartition, kmsg.DescribeLogDirsResponseDirTopicPartition] {
	return func(yield func(id.TopicPartition, kmsg.DescribeLogDirsResponseDirTopicPartition) bool) {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				if !yield(id.TopicPartition{Topic: t.Topic, Partition: p.Partition}, p) {
					return
				}
			}
		}
	}
}

// growthOf returns by how many bytes a new replica is larger than the described one.
func growthOf(p kmsg.DescribeLogDirsResponseDirTopicPartition) (bytes int64) {
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaext.ReplicaGrowthTag {
			bytes, _ = binary.Varint(value) // 0 if it is malformed
		}
	})
	return bytes
}

// growthOn sums growthOf over the replicas that a broker has now and that parts assigns to it.
func (l brokerDirs) growthOn(broker int32, parts []balance.Partition) (bytes int64) {
	growth := map[id.TopicPartition]int64{}
	for _, dir := range l[broker] {
		for tp, p := range replicasIn(dir) {
			growth[tp] += growthOf(p)
		}
	}
	for _, p := range parts {
		if slices.Contains(p.Replicas, broker) {
			bytes += growth[id.TopicPartition{Topic: p.Topic, Partition: p.Number}]
		}
	}
	return bytes
}

// dirMove is the move of a replica between two log directories of one broker.
type dirMove struct {
	Broker int32
	id.TopicPartition
	From, To string
	Bytes    int64
}

// plan balances the directories of each broker as if they were the brokers of a cluster.
func (l brokerDirs) plan() (all []dirMove) {
	for _, broker := range slices.Sorted(maps.Keys(l)) {
		var parts []balance.Partition
		var disks []balance.Broker
		dirs := l[broker]
		for i, dir := range dirs {
			disks = append(disks, balance.Broker{ID: int32(i), Disk: dir.TotalBytes})
			for tp, p := range replicasIn(dir) {
				if !p.IsFuture {
					parts = append(parts, balance.Partition{
						Topic:    tp.Topic,
						Number:   tp.Partition,
						Replicas: []int32{int32(i)},
						Bytes:    p.Size,
					})
				}
			}
		}
		moves, _ := balance.Plan(parts, disks) // no disk is drained, so every replica can be placed
		for _, m := range moves {
			all = append(all, dirMove{
				Broker: broker,
				Topic:  m.Topic, Partition: m.Number,
				From:  dirs[m.Replicas[0]].Dir,
				To:    dirs[m.To[0]].Dir,
				Bytes: m.Bytes,
			})
		}
	}
	return all
}

// find returns the replica's current directory and whether a future replica exists.
func (l brokerDirs) find(m dirMove) (in string, copying bool) {
	for _, dir := range l[m.Broker] {
		for tp, p := range replicasIn(dir) {
			switch {
			case tp != m.TopicPartition:
			case p.IsFuture:
				copying = true
			default:
				in = dir.Dir
			}
		}
	}
	return in, copying
}

func printDirMoves(out *output.Printer, moves []dirMove) error {
	rows := [][]string{{"BROKER", "PARTITION", "DIRECTORY", "TARGET", "SIZE"}}
	for _, m := range moves {
		rows = append(rows, []string{fmt.Sprint(m.Broker), fmt.Sprintf("%s-%d", m.Topic, m.Partition), m.From, m.To, size(m.Bytes)})
	}
	return out.Table(rows)
}

// balanceLogDirs balances each broker's log directories, moving one replica at a time.
func balanceLogDirs(ctx context.Context, out *output.Printer, cl *kgo.Client) error {
	dirs, err := describeDirs(ctx, cl)
	if err != nil {
		return err
	}
	for _, m := range dirs.plan() {
		if err := m.execute(ctx, cl); errors.Is(err, kerr.UnknownTopicOrPartition) {
			continue // the topic was deleted after planning
		} else if err != nil {
			return fmt.Errorf("move %s-%d to %s of broker %d: %w", m.Topic, m.Partition, m.To, m.Broker, err)
		}
		out.Progress("%s-%d has moved to %s of broker %d\n", m.Topic, m.Partition, m.To, m.Broker)
	}
	return nil
}

// maxIdlePolls is the number of polls without a future replica after which a move has failed.
const maxIdlePolls = 100

func (m dirMove) execute(ctx context.Context, cl *kgo.Client) error {
	answers, err := kadm.NewClient(cl).AlterBrokerReplicaLogDirs(
		ctx,
		m.Broker,
		kadm.AlterReplicaLogDirsReq{m.To: {m.Topic: {m.Partition: {}}}},
	)
	if err = cmp.Or(err, answers[m.Topic][m.Partition].Err); err != nil {
		return err
	}
	idle := 0
	err = pollUntil(ctx, func() bool {
		dirs, _ := describeDirs(ctx, cl) // an error counts as an idle poll
		in, copying := dirs.find(m)
		if in != m.To && !copying {
			idle++
		}
		return in == m.To || idle == maxIdlePolls
	})
	if idle == maxIdlePolls {
		return errors.New("the broker is not copying the replica; see its log")
	}
	return err
}
