package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Versions of OffsetCommit.
const (
	commitToZooKeeper = 0 // the broker writes the znodes, so the mirror needs no permission there
	commitByTopicName = 9 // the last without topic IDs
)

// ErrCommitRefused means that repeating a commit is of no use.
var ErrCommitRefused = errors.New("the source has refused the offsets")

// commitRequest is an OffsetCommit up to a version.
type commitRequest struct {
	*kmsg.OffsetCommitRequest
	version int16
}

func (c commitRequest) MaxVersion() int16 { return c.version }

// Commit writes the offsets of a stopped group to one of the source's two stores.
func (c *Cluster) Commit(ctx context.Context, group string, inZooKeeper bool, offsets map[id.TopicPartition]Offset) error {
	req := commitRequest{kmsg.NewPtrOffsetCommitRequest(), commitByTopicName}
	req.Group = state.GroupID(group)
	topics := map[string]int{}
	for tp, o := range offsets {
		if _, listed := topics[tp.Topic]; !listed {
			topics[tp.Topic] = len(req.Topics)
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: tp.Topic})
		}
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset, p.Metadata = tp.Partition, o.Offset, &o.Metadata
		t := &req.Topics[topics[tp.Topic]]
		t.Partitions = append(t.Partitions, p)
	}
	if inZooKeeper {
		req.version = commitToZooKeeper
	}
	broker, err := c.committer(ctx, req.Group, inZooKeeper)
	if err != nil {
		return err
	}
	resp, err := c.client.Broker(broker).Request(ctx, req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.OffsetCommitResponse).Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, commitError(p.ErrorCode))
		}
	}
	return err
}

// committer returns the broker that takes a commit. Asking Kafka for a coordinator may create its offsets topic, and
// any broker writes znodes.
func (c *Cluster) committer(ctx context.Context, groupID string, inZooKeeper bool) (int32, error) {
	if inZooKeeper && len(c.brokers) > 0 {
		return c.brokers[0], nil
	}
	resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: groupID}).RequestWith(ctx, c.client.kafka)
	if err != nil {
		return 0, err
	}
	return resp.NodeID, commitError(resp.ErrorCode)
}

func commitError(code int16) error {
	switch err := kerr.ErrorForCode(code); {
	case err == kerr.GroupAuthorizationFailed, err == kerr.TopicAuthorizationFailed:
		return fmt.Errorf("%w: allow the mirror's principal Read on the group and its topics", ErrCommitRefused)
	case err == nil, kerr.IsRetriable(err):
		return err
	default:
		return fmt.Errorf("%w: %w", ErrCommitRefused, err)
	}
}
