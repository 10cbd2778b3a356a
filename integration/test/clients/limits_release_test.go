//go:build release

// CI leaves out tests that run external clients against broker processes in real time.
// CI leaves out tests that check what only a broker process has, such as its memory or its files.

package clients

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A dynamic change of max.connections.per.ip limits new connections and keeps existing ones.
func TestConnectionLimitWhileRunning(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	var dialer net.Dialer
	dial := func() net.Conn {
		conn, err := dialer.Dial("tcp", c.Nodes[0].Kafka)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)
	served := func(conn net.Conn) bool {
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, err := conn.Write(request)
		if err == nil {
			var size [4]byte
			if _, err = io.ReadFull(conn, size[:]); err == nil {
				_, err = io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(size[:])))
			}
		}
		return err == nil
	}
	first := dial()
	if !served(first) {
		t.Fatal("not served")
	}
	set := func(settings string) {
		harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", c.Bootstrap(), "--alter", "--entity-type", "brokers", "--entity-default",
			"--add-config", settings)
	}
	set("max.connections.per.ip=5,max.connections.per.ip.overrides=[127.0.0.2:1,127.0.0.3:7]")
	testtool.Eventually(t, time.Minute, func() error {
		if served(dial()) {
			return errors.New("new connections are still accepted")
		}
		return nil
	})
	if !served(first) {
		t.Error("the existing connection was closed")
	}
	for host, most := range map[string]int{"127.0.0.2": 1, "127.0.0.3": 7} {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(host)}
		for n := 1; n <= most+1; n++ {
			if got := served(dial()); got != (n <= most) {
				t.Errorf("connection %d of %s, which may have %d, is served: %v", n, host, most, got)
			}
		}
	}
}

// Each port gets as many idle connections as the node's file descriptor limit. Clients, operators
// and peers are still served, and new logs can be opened.
func TestIdleConnectionsDoNotExhaustFiles(t *testing.T) {
	const files = 1024
	c := harness.Start(t, harness.Options{Nodes: 3, Files: files, Properties: map[string]string{"min.insync.replicas": "3"}})
	one := c.Node(1)
	for _, port := range []string{one.Kafka, one.ZooKeeper, one.Admin, one.Property("cluster.listener")} {
		for range files {
			conn, err := net.DialTimeout("tcp", port, time.Minute)
			if err != nil {
				t.Fatalf("the port %s takes no more: %v", port, err)
			}
			t.Cleanup(func() { _ = conn.Close() })
		}
	}
	harness.CreateTopic(t, []string{one.Kafka}, "new", 30, 3, nil)
	client, err := kgo.NewClient(kgo.SeedBrokers(one.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), harness.StartLimit)
	defer cancel()
	for p := range int32(30) {
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: "new", Partition: p, Value: []byte("x")}).FirstErr(); err != nil {
			t.Fatalf("partition %d: %v", p, err)
		}
	}
	testtool.Eventually(t, harness.StartLimit, func() error { return fixture.CheckReady(one) })
	znodes, _, err := zk.Connect([]string{one.ZooKeeper}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer znodes.Close()
	testtool.Eventually(t, harness.StartLimit, func() error {
		_, _, err := znodes.Get("/brokers/topics/new")
		return err
	})
}
