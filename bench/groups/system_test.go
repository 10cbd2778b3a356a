package groups

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// startLimit is the startup timeout of a server.
const startLimit = 2 * time.Minute

// system is one side of the comparison.
type system struct {
	name      string
	brokers   []string
	zookeeper string // host:port,...; empty without one
	replicas  int16
	logs      []string // log files; empty for Kafka
}

// kafka111 starts Apache Kafka 1.1.1 and ZooKeeper 3.9.5 with default settings.
func kafka111(b *testing.B) system {
	zk := reference.ZooKeeper(b)
	kafka := reference.Kafka(b, testtool.Kafka111, zk.Addr, "group.initial.rebalance.delay.ms=3000")
	return system{name: "Kafka 1.1.1 + ZooKeeper 3.9.5", brokers: []string{kafka.Addr}, zookeeper: zk.Addr, replicas: 1}
}

// kafka44 starts a single Apache Kafka 4.4 broker with default settings.
func kafka44(b *testing.B) system {
	kafka := reference.Kafka44(b, "group.initial.rebalance.delay.ms=3000")
	return system{name: "Kafka 4.4, 1 node", brokers: []string{kafka.Addr}, replicas: 1}
}

// kafka44x3 starts three brokers with the default offsets topic: 50 partitions, 3 replicas.
func kafka44x3(b *testing.B) system {
	s := system{name: "Kafka 4.4, 3 nodes", replicas: 3}
	for _, kafka := range reference.Kafka44Nodes(b, 3, "offsets.topic.num.partitions=50") {
		s.brokers = append(s.brokers, kafka.Addr)
	}
	return s
}

// barnabas starts three nodes with default settings.
func barnabas(b *testing.B) system {
	b.Helper()
	c := harness.Start(b, harness.Options{Nodes: 3})
	s := system{name: "barnabas, 3 nodes", brokers: c.Brokers(), zookeeper: c.ZooKeeper(), replicas: 3}
	for _, n := range c.Nodes {
		s.logs = append(s.logs, n.LogFile())
	}
	return s
}

func (s system) client(b *testing.B, opts ...kgo.Opt) *kgo.Client {
	b.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(s.brokers...), kgo.MetadataMinAge(50 * time.Millisecond)}, opts...)...)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	return c
}

// topic creates a topic and returns when each partition has a leader.
func (s system) topic(b *testing.B, name string, partitions int32) {
	b.Helper()
	admin := kadm.NewClient(s.client(b))
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	testtool.Eventually(b, startLimit, func() error {
		made, err := admin.CreateTopic(ctx, partitions, s.replicas, nil, name)
		if err != nil && made.ErrMessage == "" && !strings.Contains(err.Error(), "TOPIC_ALREADY_EXISTS") {
			return err
		}
		m, err := admin.Metadata(ctx, name)
		if err != nil {
			return err
		}
		led := 0
		for _, p := range m.Topics[name].Partitions {
			if p.Err == nil && p.Leader >= 0 {
				led++
			}
		}
		if led != int(partitions) {
			return fmt.Errorf("%d of %d partitions of %s have a leader", led, partitions, name)
		}
		return nil
	})
}
