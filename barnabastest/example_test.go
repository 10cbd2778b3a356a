package barnabastest_test

import (
	"context"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/barnabastest"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// In a test, barnabastest.Start(t) replaces New and Close.
func Example() {
	cluster, err := barnabastest.New()
	check(err)
	defer cluster.Close()

	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.Brokers()...), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("greetings"))
	check(err)
	defer client.Close()

	ctx := context.Background()
	check(client.ProduceSync(ctx, &kgo.Record{Topic: "greetings", Value: []byte("hello")}).FirstErr())
	client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { fmt.Println(string(r.Value)) })
	// Output: hello
}

func ExampleCluster_ZooKeeper() {
	cluster, err := barnabastest.New()
	check(err)
	defer cluster.Close()

	conn, _, err := zk.Connect(cluster.ZooKeeper(), 10*time.Second, zk.WithLogInfo(false))
	check(err)
	defer conn.Close()

	brokers, _, err := conn.Children("/brokers/ids")
	check(err)
	fmt.Println(brokers)
	// Output: [1]
}

// A producer keeps working while each broker is down in turn.
func ExampleNode_Stop() {
	cluster, err := barnabastest.New(barnabastest.Nodes(3), barnabastest.Set("default.replication.factor", "3"))
	check(err)
	defer cluster.Close()

	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.Brokers()...), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(100*time.Millisecond))
	check(err)
	defer client.Close()
	produce := func() int64 {
		record, err := client.ProduceSync(context.Background(), &kgo.Record{Topic: "orders", Key: []byte("key")}).First()
		check(err)
		return record.Offset
	}

	produce()
	for id := 1; id <= 3; id++ {
		check(cluster.Node(id).Stop())
		fmt.Printf("offset %d without node %d\n", produce(), id)
		check(cluster.Node(id).Start())
	}
	// Output:
	// offset 1 without node 1
	// offset 2 without node 2
	// offset 3 without node 3
}
