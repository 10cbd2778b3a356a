package size

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The defaults of Kafka's clients.
const (
	commitEvery    = 5 * time.Second
	sessionTimeout = 18 * time.Second
)

// arriveEvery staggers new clients, and thus their periodic requests.
const arriveEvery = 5 * time.Millisecond

// member is the only member of a KIP-848 group, with its own client. It sends heartbeats and
// commits offsets for one topic, but does not fetch.
type member struct {
	client    *kgo.Client
	topic     kadm.TopicDetail
	heartbeat *kmsg.ConsumerGroupHeartbeatRequest // the next one
	interval  time.Duration
}

func (c *cluster) addGroups(until int) {
	topics := harness.AwaitInSync(c.b, c.running())
	var joined sync.WaitGroup
	defer joined.Wait()
	for pace := time.Tick(arriveEvery); c.groups < until; c.groups++ {
		m := &member{client: harness.Client(c.b, c.running(), kgo.DisableClientMetrics()), topic: topics[topic(c.groups%c.topics)]}
		join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		join.Group, join.MemberID, join.RebalanceTimeoutMillis = fmt.Sprint("group-", c.groups), rand.Text(), 300_000
		join.SubscribedTopicNames, join.Topics = []string{m.topic.Topic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		m.heartbeat = join
		<-pace
		joined.Go(func() {
			if err := m.beat(c.b.Context()); err != nil {
				c.b.Errorf("%s: %v", join.Group, err)
				return
			}
			go func() {
				if m.run(c.b.Context()) {
					c.expelled.Add(1)
				}
			}()
		})
	}
}

// run returns when ctx ends or the member is fenced. Other errors are expected while brokers are
// killed.
func (m *member) run(ctx context.Context) (expelled bool) {
	for commits := time.Tick(commitEvery); ; {
		var err error
		select {
		case <-ctx.Done():
			return false
		case <-time.After(m.interval):
			err = m.beat(ctx)
		case now := <-commits:
			err = m.commit(ctx, now.Unix())
		}
		if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.FencedMemberEpoch) {
			return true
		}
	}
}

func (m *member) beat(ctx context.Context) error {
	resp, err := m.heartbeat.RequestWith(ctx, m.client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	next := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	next.Group, next.MemberID, next.MemberEpoch = m.heartbeat.Group, m.heartbeat.MemberID, resp.MemberEpoch
	if resp.Assignment != nil {
		for _, t := range resp.Assignment.Topics {
			next.Topics = append(next.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	m.heartbeat, m.interval = next, time.Duration(resp.HeartbeatIntervalMillis)*time.Millisecond
	return nil
}

func (m *member) commit(ctx context.Context, offset int64) error {
	t := kmsg.OffsetCommitRequestTopic{Topic: m.topic.Topic, TopicID: m.topic.ID}
	for p := range int32(*perTopic) {
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: offset, LeaderEpoch: -1})
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = m.heartbeat.Group, m.heartbeat.MemberID, m.heartbeat.MemberEpoch
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, m.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// addSessions opens ZooKeeper sessions that each create and watch an ephemeral znode.
func (c *cluster) addSessions(until int) {
	var servers []string
	for _, n := range c.Nodes {
		servers = append(servers, n.ZooKeeper)
	}
	var begun sync.WaitGroup
	defer begun.Wait()
	for pace := time.Tick(arriveEvery); c.sessions < until; c.sessions++ {
		<-pace
		conn, _, err := zk.Connect(servers, sessionTimeout, zk.WithLogger(log.New(io.Discard, "", 0)), zk.WithMaxBufferSize(1024), zk.WithMaxConnBufferSize(1024),
			zk.WithEventCallback(func(e zk.Event) {
				if e.State == zk.StateExpired {
					c.expelled.Add(1)
				}
			}))
		c.check(err)
		context.AfterFunc(c.b.Context(), conn.Close)
		path := fmt.Sprint("/session-", c.sessions)
		begun.Go(func() {
			_, err := conn.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
			if err == nil {
				_, _, _, err = conn.GetW(path)
			}
			if err != nil {
				c.b.Errorf("%s: %v", path, err)
			}
		})
	}
}

// awaitSuccessors waits until another replica serves ListOffsets for each partition. It asks all
// replicas, because a Metadata request for so many topics would take longer than the failover.
func (c *cluster) awaitSuccessors(client *kgo.Client, partitions []kadm.PartitionDetail) {
	const sample = 100 // polled first, because polling all partitions would slow the failover down
	if len(partitions) > sample {
		var some []kadm.PartitionDetail
		for i := range sample {
			some = append(some, partitions[i*len(partitions)/sample])
		}
		c.awaitSuccessors(client, some)
	}
	type name struct {
		topic     string
		partition int32
	}
	open := map[name]kadm.PartitionDetail{}
	for _, p := range partitions {
		open[name{p.Topic, p.Partition}] = p
	}
	testtool.Eventually(c.b, harness.StartLimit, func() error {
		asked := map[int32][]kmsg.ListOffsetsRequestTopic{}
		for _, p := range open {
			end := []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: -1}}
			for _, broker := range p.Replicas {
				if broker != p.Leader {
					asked[broker] = append(asked[broker], kmsg.ListOffsetsRequestTopic{Topic: p.Topic, Partitions: end})
				}
			}
		}
		for broker, topics := range asked {
			req := kmsg.NewPtrListOffsetsRequest()
			req.Topics = topics
			resp, err := req.RequestWith(c.b.Context(), client.Broker(int(broker)))
			if err != nil {
				return err
			}
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					if p.ErrorCode == 0 {
						delete(open, name{t.Topic, p.Partition})
					}
				}
			}
		}
		if len(open) > 0 {
			return fmt.Errorf("%d partitions have no leader", len(open))
		}
		return nil
	})
}
