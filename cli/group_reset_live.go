package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/livereset"
)

// bothSides is the value of --side with which a live reset moves a consumer that commits to both.
const bothSides = "both"

// resetLive moves a running group to the positions.
func (o resetOptions) resetLive(cmd *cobra.Command, out *output.Printer, group string, where []position) error {
	ctx := cmd.Context()
	cl, err := o.Client(ctx, kgo.RequestTimeoutOverhead(livereset.StepTimeout))
	if err != nil {
		return err
	}
	defer cl.Close()
	send, err := toAnyBroker(ctx, cl)
	if err != nil {
		return fmt.Errorf("reset offsets of %s: %w", group, err)
	}
	reset := livereset.Reset{Group: group, KafkaSide: o.side != zooKeeperSide, ZooKeeperSide: o.side != kafkaSide}
	var moved []offsetMoved
	for _, p := range where {
		tp := id.TopicPartition{Topic: p.Topic, Partition: p.Partition}
		reset.Targets = append(reset.Targets, livereset.Target{TopicPartition: tp, Offset: id.Offset(p.Offset)})
		moved = append(moved, offsetMoved{Topic: p.Topic, Partition: p.Partition, Offset: p.Offset})
	}
	planned, err := reset.Check(ctx, send)
	if err != nil {
		return fmt.Errorf("reset offsets of %s: %w", group, err)
	}
	warnClamped(out, where, o.to)
	if note := livereset.StartsNote(planned.Starts); note != "" {
		fmt.Fprintf(out.Stderr, "note: %s\n", note)
	}
	err = prompt.Confirm(cmd, fmt.Sprintf("take %s from the running members of group %s, and reset the offsets",
		display.Count(len(where), "partition"), group))
	if err != nil {
		return err
	}
	if o.dry {
		for i, p := range planned.Partitions {
			moved[i].Member = p.Holder
		}
		return o.print(out, moved)
	}
	outcome, err := reset.Run(ctx, send, o.wait)
	if err != nil {
		return fmt.Errorf("reset offsets of %s: %w", group, err)
	}
	for i, r := range outcome.Results {
		moved[i].Member, moved[i].State = r.Member, r.State
	}
	printErr := o.print(out, moved)
	if err := outcome.Err(); err != nil {
		return fmt.Errorf("reset offsets of %s: %w", group, err)
	}
	return printErr
}

// toAnyBroker returns a sender that begins with the controller, and turns to the next broker after a failure.
func toAnyBroker(ctx context.Context, cl *kgo.Client) (livereset.Send, error) {
	cluster, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	brokers := cluster.Brokers.NodeIDs()
	if len(brokers) == 0 {
		return nil, errors.New("the cluster has no running broker")
	}
	first := max(slices.Index(brokers, cluster.Controller), 0)
	return func(ctx context.Context, failures int, req *kmsg.OffsetCommitRequest) (*kmsg.OffsetCommitResponse, error) {
		return req.RequestWith(ctx, cl.Broker(int(brokers[(first+failures)%len(brokers)])))
	}, nil
}
