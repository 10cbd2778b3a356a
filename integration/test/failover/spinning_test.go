package failover

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/virtual"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// cachedPartitions is enough active partitions for the journal to use all of its write cache on a spinning disk.
const cachedPartitions = 60

func startOnDevice(t *testing.T, o harness.Options, device disktime.Device) *harness.Cluster {
	c := harness.Prepare(t, o)
	for _, n := range c.Nodes {
		n.Machine().Device = &device
		n.Start()
	}
	c.AwaitServing()
	return c
}

func TestWriteCacheLosesNothingInAPowerCut(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startOnDevice(t, harness.Options{Nodes: 3, Struck: true}, disktime.Devices["spinning"])
		harness.CreateTopic(t, c.Brokers(), "t", cachedPartitions, 3, map[string]*string{"segment.bytes": new("8000")})
		var history check.History
		before := log.WriteCacheUsage().Used
		producer := harness.Produce(t, c.Brokers(), "t", &history, harness.ProducerOptions{Size: 500, Interval: 20 * time.Millisecond})
		if producer.AwaitAcks(t, 600); log.WriteCacheUsage().Used == before {
			t.Error("the write cache is not in use")
		}
		if lost := check.NoLoss(history.Acks(), harness.ReadAll(t, c.Brokers(), "t", "cached")); len(lost) > 0 {
			t.Errorf("%d records cannot be read from the cache: %v", len(lost), lost[0])
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		producer.Stop(t)
		harness.AwaitInSync(t, c.Brokers())
		if lost := check.NoLoss(history.Acks(), harness.ReadAll(t, c.Brokers(), "t", "final")); len(lost) > 0 {
			t.Errorf("%d records are lost: %v", len(lost), lost[0])
		}
	})
}

// As in Kafka, a kill of the only replica keeps what it has acknowledged with acks=1.
func TestOnlyReplicaKeepsAcksOneInAKill(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startOnDevice(t, harness.Options{}, disktime.Devices["spinning"])
		harness.CreateTopic(t, c.Brokers(), "t", cachedPartitions, 1, nil)
		var history check.History
		producer := harness.Produce(t, c.Brokers(), "t", &history, harness.ProducerOptions{Interval: 5 * time.Millisecond,
			Opts: []kgo.Opt{kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()}})
		producer.AwaitAcks(t, 600)
		c.Node(1).Strike("disk=hung-syncs")
		producer.AwaitAcks(t, 20)
		producer.Stop(t)
		c.Node(1).Kill()
		c.Node(1).Strike("")
		c.Node(1).Start()
		harness.AwaitInSync(t, c.Brokers())
		if lost := check.NoLoss(history.Acks(), harness.ReadAll(t, c.Brokers(), "t", "final")); len(lost) > 0 {
			t.Errorf("%d records are lost: %v", len(lost), lost[0])
		}
	})
}

func TestDoctorReportsDisksThatAreAllTooSlow(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Struck: true})
		harness.CreateTopic(t, c.Brokers(), "t", 3, 3, nil)
		producer := harness.Produce(t, c.Brokers(), "t", new(check.History), harness.ProducerOptions{Interval: 100 * time.Millisecond})
		for _, n := range c.Nodes {
			n.Strike("sync=200ms")
		}
		time.Sleep(40 * time.Second)
		producer.Stop(t)
		doctor := func() (string, error) {
			return harness.CLI(t.Context(), "", "cluster", "doctor", "-a", c.Node(1).Admin)
		}
		if out, _ := doctor(); !strings.Contains(out, "cannot keep up") || !strings.Contains(out, "flush.on.ack=false") {
			t.Errorf("just after the load, the doctor prints:\n%s", out)
		}
		time.Sleep(30 * time.Second)
		if out, _ := doctor(); strings.Contains(out, "cannot keep up") {
			t.Errorf("on idle disks, the doctor prints:\n%s", out)
		}
	})
}
