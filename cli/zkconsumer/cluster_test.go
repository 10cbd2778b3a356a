package zkconsumer_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
)

const (
	topic = "t"
	parts = 6
	limit = time.Minute
)

// testCluster is a ZooKeeper server and a broker under the chroot /kafka, with one topic.
type testCluster struct {
	zookeeper, kafka string // zookeeper without the chroot
	producer         *kgo.Client
	zk               *zk.Conn
	next             int
}

func newTestCluster(t *testing.T, zookeeper, kafka string) *testCluster {
	t.Helper()
	p := &testCluster{zookeeper: zookeeper, kafka: kafka}
	var err error
	p.producer, err = kgo.NewClient(kgo.SeedBrokers(kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.producer.Close)
	if _, err := kadm.NewClient(p.producer).CreateTopic(t.Context(), parts, 1, nil, topic); err != nil {
		t.Fatal(err)
	}
	conn, _, err := zk.Connect([]string{zookeeper}, 40*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	p.zk = conn
	return p
}

// produce writes n records to each partition.
func (p *testCluster) produce(t *testing.T, n int) {
	t.Helper()
	for range n {
		for part := range parts {
			p.producer.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(part), Key: []byte(strconv.Itoa(p.next)), Value: []byte("v")}, nil)
			p.next++
		}
	}
	if err := p.producer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func (p *testCluster) node(path string) string {
	data, _, err := p.zk.Get("/kafka" + path)
	if err != nil {
		return err.Error()
	}
	return string(data)
}

func (p *testCluster) committed() (sum int64) {
	for part := range parts {
		n, _ := strconv.ParseInt(p.node(fmt.Sprintf("/consumers/g/offsets/%s/%d", topic, part)), 10, 64)
		sum += n
	}
	return sum
}

func TestNoZooKeeper(t *testing.T) {
	c, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: "127.0.0.1:1", Group: "g", Topics: map[string]int{topic: 1},
		Handle: func(context.Context, int, *kgo.Record) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	cancel()
	if err := <-done; err != context.Canceled {
		t.Errorf("got %v", err)
	}
}

// built caches the barnabas binary, which is compiled on first use.
var built struct {
	once sync.Once
	dir  string
	err  error
}

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if built.dir != "" {
			_ = os.RemoveAll(built.dir) // best effort
		}
		os.Exit(code)
	}))
}
