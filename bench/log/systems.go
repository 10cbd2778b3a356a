package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// system is a cluster of three nodes.
type system struct {
	*launch.Cluster
	Name        string
	binary      string // empty for a peer
	topicConfig map[string]string
	pinsTopics  bool              // the first broker leads all partitions of new topics
	fixtures    map[*fixture]bool // those that the cluster has
}

const (
	nodes      = launch.Nodes
	startLimit = 3 * time.Minute
)

func (s system) admin(do func(*kadm.Client) error) error {
	return s.withClient(func(c *kgo.Client) error { return do(kadm.NewClient(c)) })
}

func (s system) withClient(do func(*kgo.Client) error) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryPause }), kgo.DialTLSConfig(s.TLS))
	if err != nil {
		return err
	}
	defer c.Close()
	return do(c)
}

// await waits until the cluster can create a topic with a replica on every node.
func (s system) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, startLimit, fmt.Errorf("%s is not ready after %v", s.Name, startLimit))
	defer cancel()
	err := eventually(ctx, func() error {
		_, err := s.topic(ctx, "first", nodes)
		return err
	})
	if err != nil {
		return err
	}
	return s.drop(ctx, "first")
}

// nodeIDs returns the IDs of the nodes, which ascend in the order of Brokers.
func (s system) nodeIDs(ctx context.Context) (ids []int32, err error) {
	err = s.admin(func(a *kadm.Client) error {
		brokers, err := a.ListBrokers(ctx)
		ids = slices.Sorted(slices.Values(brokers.NodeIDs()))
		return errors.Join(err, expect("brokers", len(ids), nodes))
	})
	return ids, err
}

// createTopics asks the controller for topics, and does not wait for their leaders.
func (s system) createTopics(ctx context.Context, names []string, partitions int32, replicas int16) error {
	rt := kmsg.CreateTopicsRequestTopic{NumPartitions: partitions, ReplicationFactor: replicas}
	if s.pinsTopics {
		ids, err := s.nodeIDs(ctx)
		if err != nil {
			return err
		}
		rt.NumPartitions, rt.ReplicationFactor = -1, -1
		for p := range partitions {
			rt.ReplicaAssignment = append(rt.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: ids[:replicas]})
		}
	}
	for key, value := range s.topicConfig {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, rt.Topic = range names {
		req.Topics = append(req.Topics, rt)
	}
	return s.withClient(func(c *kgo.Client) error {
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		return firstError(reflect.ValueOf(*resp))
	})
}

// topic creates a topic and waits until every partition has a leader and a full ISR.
func (s system) topic(ctx context.Context, name string, partitions int32) (t topic, err error) {
	t = topic{name: name, led: map[string][]int32{}, tls: s.TLS}
	return t, s.admin(func(a *kadm.Client) error {
		err := s.createTopics(ctx, []string{name}, partitions, nodes)
		underway := errors.Is(err, kerr.TopicAlreadyExists) || errors.Is(err, kerr.RequestTimedOut) // Kafka 1.1.1 is slow with many partitions
		if err != nil && !underway {
			return err
		}
		for {
			m, err := a.Metadata(ctx, name)
			if err != nil {
				return err
			}
			clear(t.led)
			led := 0
			for _, p := range m.Topics[name].Partitions.Sorted() {
				for _, b := range m.Brokers {
					if b.NodeID == p.Leader && len(p.ISR) == nodes {
						addr := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
						t.led[addr] = append(t.led[addr], p.Partition)
						led++
					}
				}
			}
			if led == int(partitions) { // a client that arrives before a leader has opened its log backs off for most of a round
				if ends, err := a.ListEndOffsets(ctx, name); err == nil && ends.Error() == nil {
					return nil
				}
			}
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
}

func (s system) drop(ctx context.Context, name string) error {
	return s.admin(func(a *kadm.Client) error {
		r, err := a.DeleteTopic(ctx, name)
		return errors.Join(err, r.Err)
	})
}

// count returns the number of records in a topic, which must not be empty.
func (s system) count(ctx context.Context, name string) (n int64, err error) {
	err = s.admin(func(a *kadm.Client) error {
		ends, err := a.ListEndOffsets(ctx, name)
		ends.Each(func(o kadm.ListedOffset) { n += o.Offset })
		return errors.Join(err, ends.Error())
	})
	if err == nil && n == 0 {
		err = fmt.Errorf("topic %s is empty", name)
	}
	return n, err
}

// cpu returns the total CPU time of the nodes since they started.
func (s system) cpu() (time.Duration, error) {
	total, err := measure.CPU(s.PIDs())
	if err != nil {
		return 0, fmt.Errorf("%s: %w", s.Name, err)
	}
	return total, nil
}

// peak returns the sum of the nodes' peak resident sizes, in bytes.
func (s system) peak() (int64, error) {
	total, err := measure.Peak(s.PIDs())
	if err != nil {
		return 0, fmt.Errorf("%s: %w", s.Name, err)
	}
	return total, nil
}
