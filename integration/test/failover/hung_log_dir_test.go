package failover

import (
	"context"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A disk hangs while a new replica is opened.
// The directory hangs after the node has locked it, so only the exit releases the lock.
func TestNodeRestartsBesideAHungDirectory(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 1)
		n := c.Node(1)
		n.Kill()
		n.Strike("disk=hung-reads\ndir=" + n.LogDirs()[1])
		for range 2 {
			n.Start()
			c.wantWrites(15*time.Second, 0)
			n.Stop()
		}
	})
}

func TestHungLogDirFailsAlone(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3, Struck: true})
		one := c.Node(1)
		second := filepath.Join(filepath.Dir(one.Config), "second")
		one.Configure(map[string]string{"log.dirs": one.Property("log.dirs") + "," + second})
		for _, n := range c.Nodes {
			n.Start()
		}
		c.AwaitServing()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		client := harness.Client(t, c.Brokers(), kgo.DisableIdempotentWrite())
		createOnOne := func(topic string) {
			req := kmsg.NewPtrCreateTopicsRequest()
			req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
				ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}}}
			resp, err := req.RequestWith(t.Context(), client.Broker(2))
			must(err)
			must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
		}
		produce := func(topic string) (offset int64) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r, err := client.ProduceSync(ctx, &kgo.Record{Topic: topic}).First()
			must(err)
			return r.Offset
		}
		for _, topic := range []string{"on-first", "on-second"} {
			createOnOne(topic)
			produce(topic)
		}
		_, err := one.FS().Stat(filepath.Join(second, "partitions", "on-second-0"))
		must(err)

		replica := filepath.Join(second, "partitions", "hangs-0")
		must(one.FS().Mkdir(replica, 0o750)) // places the replica in this log directory
		one.Strike("disk=hung\ndir=" + filepath.Join(replica, "partition.metadata"))
		createOnOne("hangs")
		testtool.Eventually(t, time.Minute, func() error { return readyzReports(one, http.StatusOK, second+" is lost") })
		produce("on-first")
		createOnOne("created-meanwhile")
		produce("created-meanwhile")
		must(readyzReports(one, http.StatusOK, second+" is stalled"))
		fixture.AwaitStatus(t, one, "/healthz", http.StatusServiceUnavailable)

		one.Strike("")
		if produce("on-second") == 0 {
			t.Error("the directory returned without its record")
		}
		fixture.AwaitStatus(t, one, "/healthz", http.StatusOK)
	})
}

func TestStartBesideAHungDirectoryNamesIt(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := startLoaded(t, 3)
		n := c.Node(1)
		dirs := n.LogDirs()
		n.Stop()
		n.Strike("disk=hung\ndir=" + dirs[1])
		n.Start()
		fixture.AwaitLog(t, n, "disk is stalled", dirs[1])
		n.Kill()
		n.Configure(map[string]string{"log.dirs": dirs[0]})
		n.Start()
		harness.AwaitInSync(t, c.Brokers(), c.topics...)
		fixture.AwaitStatus(t, n, "/readyz?insync", http.StatusOK)
		c.wantNoLoss()
	})
}

func TestNodeStartsBesideAHungDirectory(t *testing.T) {
	for _, fault := range []string{"hung", "hung-reads", "hung-syncs"} {
		t.Run(fault, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startLoaded(t, 1) // broker 1 has the only replicas of t0 and t1, one in each directory
				n := c.Node(1)
				n.Kill()
				n.Strike("disk=" + fault + "\ndir=" + n.LogDirs()[1])
				n.Start()
				c.wantWrites(15*time.Second, 0)
				fixture.AwaitStatus(t, n, "/healthz", http.StatusServiceUnavailable)
				c.heal(1)
				c.wantWrites(30*time.Second, 1)
				fixture.AwaitStatus(t, n, "/healthz", http.StatusOK)
				c.wantNoLoss()
			})
		})
	}
}

func TestIntactDirectoriesNeverWaitForHungOnes(t *testing.T) {
	for _, fault := range []string{"hung", "hung-syncs"} {
		t.Run(fault, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := startLoaded(t, 3)
				for _, n := range c.Nodes {
					n.Strike("disk=" + fault + "\ndir=" + n.LogDirs()[1])
				}
				for range 10 {
					c.wantWrites(time.Second, 0, 2, 4)
				}
				c.Node(1).Kill() // the elections concern both directories
				c.wantWrites(5*time.Second, 0, 2, 4)
				for range 50 {
					c.wantWrites(time.Second, 0, 2, 4)
				}
				c.heal(1)
				c.Node(1).Start()
				c.wantNoLoss()
			})
		})
	}
}
