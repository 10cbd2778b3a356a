package failover

import (
	"strconv"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// One round trip forwards the commit and returns its result, and one replicates it, as on ZooKeeper.
func TestCommitThroughAFollowerTakesTwoRoundTripsAndIsReadEverywhere(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const oneWay, offset = 50 * time.Millisecond, "/consumers/g/offsets/t/0"
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		controller := harness.Controller(t, c.Brokers())
		writer := fixture.DialZK(t, c.Node(controller%3+1).ZooKeeper)
		reader := fixture.DialZK(t, c.Node(controller).ZooKeeper)
		otherFollower := (controller+1)%3 + 1
		for _, path := range []string{"/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/t", offset} {
			_, err := writer.Create(path, []byte("0"), 0, zk.WorldACL(zk.PermAll))
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, from := range c.Nodes {
			for _, to := range c.Nodes {
				c.Links.Delay(from.Name, to.Name, oneWay)
			}
		}
		time.Sleep(5 * time.Second)

		fetch := func(version int16, node int) func() int64 {
			versions := kversion.Stable()
			versions.SetMaxKeyVersion(int16(kmsg.OffsetFetch), version)
			broker := harness.Client(t, c.Brokers(), kgo.MaxVersions(versions)).Broker(node)
			return func() int64 {
				req := &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
				resp, err := broker.Request(t.Context(), req)
				if err != nil {
					t.Fatal(err)
				}
				return resp.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset
			}
		}
		get := func() int64 {
			data, _, err := reader.Get(offset)
			if err != nil {
				t.Fatal(err)
			}
			n, _ := strconv.ParseInt(string(data), 10, 64)
			return n
		}
		fastest := time.Hour
		var committed int64
		for name, read := range map[string]func() int64{
			"getData":        get,
			"OffsetFetch v0": fetch(0, otherFollower),
			"OffsetFetch v1": fetch(1, controller),
		} {
			for range 5 {
				committed++
				began := time.Now()
				_, err := writer.Set(offset, strconv.AppendInt(nil, committed, 10), -1)
				if err != nil {
					t.Fatal(err)
				}
				fastest = min(fastest, time.Since(began))
				if got := read(); got != committed {
					t.Errorf("%s returned %d after the commit of %d", name, got, committed)
				}
			}
		}
		// The controller acknowledges a commit half a round trip before its followers can apply it.
		onFollower := fetch(0, otherFollower)
		onFollower() // opens the connection
		committed++
		_, err := reader.Set(offset, strconv.AppendInt(nil, committed, 10), -1)
		if got := onFollower(); got != committed || err != nil {
			t.Errorf("OffsetFetch v0 returned %d after the controller's commit of %d: %v", got, committed, err)
		}
		if fastest > 5*oneWay {
			t.Errorf("a commit takes %v at a round trip of %v", fastest, 2*oneWay)
		}
	})
}
