package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// Address says how to reach a cluster.
type Address struct {
	Brokers   []string
	ZooKeeper string            // optional
	ClusterID string            // that the brokers must have; "": any
	Settings  map[string]string // client properties for TLS and SASL
	Network   machine.Network   // default machine.TCP
}

// Cluster reads a running cluster over the Kafka protocol.
type Cluster struct {
	name     string
	client   *source.Client
	metadata atomic.Pointer[source.Cluster]
	failing  sync.Map // broker ID to the time since which requests to it have failed
}

// retryTime covers the election of another leader.
const retryTime = 15 * time.Second

// Dial connects to a cluster, which errors call by name.
func Dial(ctx context.Context, name string, a Address) (*Cluster, error) {
	_, bundle, err := clientauth.Load(a.Settings)
	if err != nil {
		return nil, err
	}
	open := source.Opener(func(context.Context, state.Secret) (state.Secret, error) {
		current, err := bundle.WithCurrentToken()
		if err != nil {
			return "", err
		}
		credentials, err := json.Marshal(current)
		return state.Secret(credentials), err
	})
	settings := state.MirrorSettings{Servers: a.Brokers, ZooKeeper: a.ZooKeeper, SourceCluster: a.ClusterID}
	client, err := open.DialOn(ctx, a.Network, &state.Mirror{MirrorSettings: settings},
		kgo.ClientID(kafkaext.VerifierID), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return nil, err
	}
	c := &Cluster{name: name, client: client}
	if err := c.Refresh(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Close closes the connections.
func (c *Cluster) Close() { c.client.Close() }

// Refresh reads the topics and their leaders again.
func (c *Cluster) Refresh(ctx context.Context) error {
	metadata, err := c.client.Describe(ctx)
	if err == nil {
		c.metadata.Store(metadata)
	}
	return err
}

// Metadata returns the result of the last Refresh.
func (c *Cluster) Metadata() *source.Cluster { return c.metadata.Load() }

// Broker sends requests to one broker.
func (c *Cluster) Broker(id int32) kmsg.Requestor { return c.client.Broker(id) }

// Partitions returns the partition count of a topic, or 0 if it is absent.
func (c *Cluster) Partitions(topic string) int {
	if t := c.Metadata().Topics[topic]; t != nil {
		return len(t.Leaders)
	}
	return 0
}

// Offsets reads committed offsets in existing topics, and adds failures to r. names lists groups
// that an old broker may not list itself.
func (c *Cluster) Offsets(ctx context.Context, r *Report, topics []string, wants func(group string) bool, names []string) map[Position]Commit {
	all, _ := c.Groups(ctx, r, topics, wants, names).Sides(func(string) bool { return false })
	return all
}

// Groups has committed offsets by group.
type Groups map[string]*source.Group

// Sides returns the offsets of all groups. For a separate group, all has only its Kafka side, and znodes the other.
func (groups Groups) Sides(isSeparate func(group string) bool) (all, znodes map[Position]Commit) {
	all = map[Position]Commit{}
	znodes = map[Position]Commit{}
	for name, g := range groups {
		add := func(to map[Position]Commit, offsets map[id.TopicPartition]source.Offset) {
			for tp, o := range offsets {
				to[Position{name, tp.Topic, tp.Partition}] = Commit{o.Offset, o.Metadata}
			}
		}
		if isSeparate(name) {
			add(all, g.KafkaSide)
			add(znodes, g.ZooKeeperSide)
		} else {
			add(all, g.Offsets)
		}
	}
	return all, znodes
}

// Groups is Offsets, but keeps each group's two sides: its offsets in ZooKeeper, and those at Kafka's coordinator.
func (c *Cluster) Groups(ctx context.Context, r *Report, topics []string, wants func(group string) bool, names []string) Groups {
	metadata, q := c.Metadata(), source.OffsetQuery{Topics: map[string]bool{}, Wants: wants, Names: names}
	for _, topic := range topics {
		if metadata.Topics[topic] != nil {
			q.Topics[topic] = true
		}
	}
	groups, failures := metadata.Offsets(ctx, q)
	for subject, err := range failures {
		r.Unreadable("offsets of "+subject, fmt.Errorf("%s: %w", c.name, err))
	}
	return groups
}

// TopicSettings reads the settings of topics, and adds failures to r.
func (c *Cluster) TopicSettings(ctx context.Context, r *Report, topics []string) map[string]*source.Settings {
	return c.Metadata().TopicSettings(ctx, topics, func(topic string, err error) {
		r.Unreadable("settings of "+topic, fmt.Errorf("%s: %w", c.name, err))
	})
}

// atLeader calls a partition's leader, with retries. The partitions of a failed broker share one
// retryTime.
func (c *Cluster) atLeader(ctx context.Context, topic string, partition int32, call func(kmsg.Requestor) error) error {
	for limit := time.Now().Add(2 * retryTime); ; {
		leader, err := int32(-1), error(kerr.LeaderNotAvailable)
		if t := c.Metadata().Topics[topic]; t != nil && int(partition) < len(t.Leaders) && t.Leaders[partition] >= 0 {
			leader = t.Leaders[partition]
			err = call(c.Broker(leader))
		}
		if err == nil {
			c.failing.Delete(leader)
			return nil
		}
		if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
			return err
		}
		if since, _ := c.failing.LoadOrStore(leader, time.Now()); time.Since(since.(time.Time)) > retryTime || !pause(ctx, limit) {
			return err
		}
		_ = c.Refresh(ctx) // otherwise the next attempt fails
	}
}
