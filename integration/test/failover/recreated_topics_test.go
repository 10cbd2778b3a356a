package failover

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// Once a topic's recreation is acknowledged, no broker returns the old topic ID, even one that was
// frozen meanwhile. Clients cache the first ID they see and would reject the new topic.
func TestRecreatedTopics(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		client := harness.Client(t, c.Brokers())
		if err := client.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
		deadline, cancel := context.WithTimeout(t.Context(), harness.StartLimit)
		defer cancel()
		// create and remove repeat what is refused or lost while the cluster looks for a new leader.
		settled := func(what string, do func() error, already error) {
			for err := do(); err != nil && !errors.Is(err, already); err = do() {
				if deadline.Err() != nil {
					t.Fatalf("%s: %v", what, err)
				}
				time.Sleep(50 * time.Millisecond)
			}
		}
		for round := range 6 {
			asleep, awake := c.Nodes[round%3], client.Broker(c.Nodes[(round+1)%3].ID)
			name := fmt.Sprintf("t%d", round)
			create := func() {
				settled("create", func() error {
					req := kmsg.NewPtrCreateTopicsRequest()
					topic := kmsg.NewCreateTopicsRequestTopic()
					topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, 1
					req.Topics = append(req.Topics, topic)
					resp, err := req.RequestWith(deadline, awake)
					if err != nil {
						return err
					}
					return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
				}, kerr.TopicAlreadyExists)
			}
			remove := func() {
				settled("delete", func() error {
					req := kmsg.NewPtrDeleteTopicsRequest()
					topic := kmsg.NewDeleteTopicsRequestTopic()
					topic.Topic = &name
					req.Topics, req.TopicNames = append(req.Topics, topic), []string{name}
					resp, err := req.RequestWith(deadline, awake)
					if err != nil {
						return err
					}
					return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
				}, kerr.UnknownTopicOrPartition)
			}
			shown := func(by *kgo.Broker) (id [16]byte, err error) {
				req := kmsg.NewPtrMetadataRequest()
				topic := kmsg.NewMetadataRequestTopic()
				topic.Topic = &name
				req.Topics = append(req.Topics, topic)
				resp, err := req.RequestWith(deadline, by)
				if err != nil {
					return id, err
				}
				return resp.Topics[0].TopicID, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
			}
			create()
			var old [16]byte
			for _, n := range c.Nodes { // an acknowledged topic is visible on every broker
				var err error
				if old, err = shown(client.Broker(n.ID)); err != nil {
					t.Errorf("round %d, node %d, after the topic was made: %v", round, n.ID, err)
				}
			}
			asleep.Pause()
			remove()
			create()
			answer := make(chan error)
			go func() {
				got, err := shown(client.Broker(asleep.ID))
				if err == nil && got == old {
					err = fmt.Errorf("it shows the topic that was deleted, %x", got)
				} else {
					t.Logf("round %d: %x, %v", round, got, err)
					err = nil
				}
				answer <- err
			}()
			time.Sleep(100 * time.Millisecond) // queue the request at the frozen node
			asleep.Resume()
			if err := <-answer; err != nil {
				t.Errorf("round %d, node %d: %v", round, asleep.ID, err)
			}
		}
	})
}
