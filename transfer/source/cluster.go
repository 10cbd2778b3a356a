package source

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// Cluster is a snapshot of a source's brokers and topics, through which its other metadata is read.
type Cluster struct {
	ID     string
	Topics map[string]*Topic // without internal ones

	client          *Client
	brokers         []int32
	names           map[id.TopicID]string
	hasOffsetsTopic bool
}

// Brokers returns the number of live brokers.
func (c *Cluster) Brokers() int { return len(c.brokers) }

// Topic is a topic at the source.
type Topic struct {
	ID          id.TopicID // zero before Kafka 2.8
	Leaders     []int32    // by partition; -1: none
	LeaderEpoch int32      // the highest of its partitions
}

// ParseAddresses splits host:port,...
func ParseAddresses(list string) (addrs []string, err error) {
	for addr := range strings.SplitSeq(list, ",") {
		addr = strings.TrimSpace(addr)
		host, port, _ := net.SplitHostPort(addr)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
			return nil, fmt.Errorf("%q is not host:port", addr)
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// Describe lists the source's brokers and topics.
func (c *Client) Describe(ctx context.Context) (*Cluster, error) {
	resp, err := c.Metadata(ctx, nil)
	if err != nil {
		return nil, err
	}
	out := &Cluster{Topics: map[string]*Topic{}, client: c, names: map[id.TopicID]string{}}
	if resp.ClusterID != nil {
		out.ID = *resp.ClusterID
	}
	for _, b := range resp.Brokers {
		out.brokers = append(out.brokers, b.NodeID)
	}
	for _, t := range resp.Topics {
		if t.Topic == nil || len(t.Partitions) == 0 {
			continue
		}
		name := *t.Topic
		out.hasOffsetsTopic = out.hasOffsetsTopic || name == kafkameta.OffsetsTopic
		if t.IsInternal || kafkameta.Internal(name) {
			continue
		}
		topic := &Topic{ID: t.TopicID, Leaders: slices.Repeat([]int32{-1}, len(t.Partitions))}
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(topic.Leaders) {
				topic.Leaders[p.Partition], topic.LeaderEpoch = p.Leader, max(topic.LeaderEpoch, p.LeaderEpoch)
			}
		}
		out.Topics[name], out.names[topic.ID] = topic, name
	}
	return out, nil
}

// Refresh returns a newer snapshot.
func (c *Cluster) Refresh(ctx context.Context) (*Cluster, error) { return c.client.Describe(ctx) }

// NextProducerID estimates the source's next producer id by allocating one. It returns 0 if the
// source has none or denies the request.
func (c *Cluster) NextProducerID(ctx context.Context) int64 {
	if c.client.MaxVersion(kmsg.InitProducerID) < 0 {
		return 0
	}
	resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, c.client.kafka)
	if err != nil || resp.ErrorCode != 0 {
		return 0
	}
	return resp.ProducerID + 1
}
