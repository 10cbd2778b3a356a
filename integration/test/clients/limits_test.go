package clients

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Every API that creates partitions enforces max.partitions with its own error code. Deleting a
// topic frees capacity.
func TestPartitionLimit(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"max.partitions": "5"}})
		client := harness.Client(t, c.Brokers())
		admin, znodes := kadm.NewClient(client), fixture.DialZK(t, c.ZooKeeper())
		named := func(name string) error {
			req := kmsg.NewPtrMetadataRequest()
			topic := kmsg.NewMetadataRequestTopic()
			topic.Topic = &name
			req.Topics, req.AllowAutoTopicCreation = append(req.Topics, topic), true
			resp, err := req.RequestWith(t.Context(), client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		made := func(name string, partitions int32) error {
			r, err := admin.CreateTopic(t.Context(), partitions, 1, nil, name)
			return errors.Join(err, r.Err)
		}
		grown := func(name string, by int) error {
			r, err := admin.CreatePartitions(t.Context(), by, name)
			if err == nil {
				err = r.Error()
			}
			return err
		}
		node := func(partitions int) []byte {
			text := `{"version":1,"partitions":{"0":[1]`
			for p := 1; p < partitions; p++ {
				text += fmt.Sprintf(`,"%d":[1]`, p)
			}
			return []byte(text + "}}")
		}
		zkMade := func(name string, partitions int) error {
			_, err := znodes.Create("/brokers/topics/"+name, node(partitions), 0, zk.WorldACL(zk.PermAll))
			return err
		}
		zkGrown := func(name string, partitions int) error {
			_, err := znodes.Set("/brokers/topics/"+name, node(partitions), -1)
			return err
		}
		want := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
		}
		want("four partitions", made("a", 4), nil)
		want("two more by CreateTopics", made("b", 2), kerr.PolicyViolation)
		want("two more by CreatePartitions", grown("a", 2), kerr.PolicyViolation)
		want("two more by a znode", zkMade("b", 2), zk.ErrBadArguments)
		want("two more by a partition map", zkGrown("a", 6), zk.ErrBadArguments)
		want("the last by Metadata", named("b"), nil)
		want("one more by Metadata", named("c"), kerr.PolicyViolation)
		want("one more by CreateTopics", made("c", 1), kerr.PolicyViolation)
		want("a topic that is there", named("b"), nil)
		if _, err := admin.DeleteTopic(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		c.Nodes[0].Kill()
		c.Nodes[0].Start()
		c.AwaitServing()
		want("after a deletion and a restart", zkMade("c", 3), nil)
		want("the last again", zkGrown("c", 4), nil)
		want("one more again", named("d"), kerr.PolicyViolation)
	})
}

// A listener at its connection limit does not block other listeners.
func TestConnectionLimitOfAListener(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{})
		one := c.Nodes[0]
		host, _, _ := net.SplitHostPort(one.Kafka)
		other := net.JoinHostPort(host, fmt.Sprint(testtool.FreePort(t)))
		one.Configure(map[string]string{
			"listeners": one.Property("listeners") + ",OTHER://" + other, "advertised.listeners": one.Property("advertised.listeners") + ",OTHER://" + other,
			"listener.security.protocol.map": "OTHER:PLAINTEXT", "listener.name.other.max.connections": "0",
		})
		one.Start()
		c.AwaitServing()
		conn, err := harness.Dial(t.Context(), "tcp", other)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		testtool.Eventually(t, harness.StartLimit, func() error {
			if one.Logged("new connections are waiting", other) == 0 {
				return errors.New("the connection does not wait")
			}
			return nil
		})
		harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	})
}
