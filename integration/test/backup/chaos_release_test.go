//go:build release

// CI leaves out tests that need SeaweedFS, Chromium or a Kerberos KDC.

package backup

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/s3test"
)

// TestAllDisksLost destroys a cluster under transactional load, and restores it from S3 alone.
//
// Everything acknowledged before the restored point's time must be there. At full length, as in
// `make chaos`, the disks fail just before a round completes, and at most maxLoss may be lost. That
// bound needs a machine that is not overloaded.
func TestAllDisksLost(t *testing.T) {
	t.Parallel()
	const interval, maxLoss = 10 * time.Second, 15 * time.Second
	testtool.Need(t, testtool.Programs)
	store, rounds := s3test.Start(t).Settings("production"), properties{"backup.interval.ms": fmt.Sprint(interval.Milliseconds())}
	lost := start(t, 3, store, rounds)
	load := startWorkload(lost, 25*time.Millisecond)
	old := lost.startOldConsumer()
	load.awaitProgress(100, oldGroup, modernGroup, copierGroup)
	load.awaitCompaction()
	last := lost.awaitRound()
	if fixture.Long() {
		// Measure how old a point gets, and lose the disks when the next one is nearly that old.
		previous := last
		last = lost.awaitStatus("the next point", func(s backupapi.Status) bool { return s.CurrentAt.After(previous.CurrentAt) })
		age := time.Since(previous.CurrentAt)
		if age > maxLoss {
			t.Errorf("the newest point was %v old, want at most %v", age, maxLoss)
		}
		early := rand.New(rand.NewPCG(testtool.FreshSeed(t), 0)).Int64N(int64(time.Second))
		time.Sleep(time.Until(last.CurrentAt.Add(age - time.Duration(early))))
	} else {
		load.awaitProgress(20, oldGroup, modernGroup, copierGroup)
	}
	lost.kill()
	failed := time.Now()
	lost.destroy()
	load.cancel()

	restored := start(t, 3, store, rounds)
	point := restored.takeOver()
	old.Kill()
	received, _ := old.Received(t)
	for _, r := range received {
		load.receive(oldGroup, r.Partition, r.Offset)
	}
	h, im := load.stop(), restored.image()
	t.Logf("%d writes; the restored point is %v older than the failure", len(h.writes), failed.Sub(point.Time))
	must(t, h.check(im, point.Time))
	must(t, h.check(im, last.CurrentAt)) // what monitoring reported as safe
	if fixture.Long() {
		must(t, h.check(im, failed.Add(-maxLoss)))
	}

	restored.produce(orders, 10) // at offsets that the groups may have passed in the lost cluster
	restored.resumeOldGroup(im.committed[oldGroup])
	restored.resumeModernGroup(im.committed[modernGroup])
	restored.requireRecords(payments, append(im.payments[:], restored.begin("payer-2", payments)(kgo.TryCommit))...)
}

// startOldConsumer starts Kafka 0.8.2.2's high-level consumer, which commits to znodes.
func (c *cluster) startOldConsumer() *consumers.Member {
	client := consumers.Client{Name: "0.8.2.2", Idle: true, Command: func(t *testing.T, j consumers.JoinConfig) *exec.Cmd {
		return testtool.JavaCommand(t.Context(), t, testtool.Programs, "HighLevelConsumer082", "--zookeeper", j.ZooKeeper, "--group", j.Group,
			"--topic", j.Topic, "--auto-commit-ms", "100", "--session-timeout-ms", "30000", "--flush", "line")
	}}
	return client.Start(c.t, fixture.Target{ZooKeeper: c.ZooKeeper()}, oldGroup, orders, "reader")
}

func (c *cluster) resumeOldGroup(from offsets) {
	c.t.Helper()
	member, ends := c.startOldConsumer(), c.ends(orders)
	defer member.Kill()
	eventually(c.t, func() error {
		received, _ := member.Received(c.t)
		return checkDelivery(received, from, ends)
	})
}

func (c *cluster) resumeModernGroup(from offsets) {
	c.t.Helper()
	client, ends, ctx := c.client(memberOptions(modernGroup)...), c.ends(orders), limited(c.t)
	defer client.Close()
	var received []consumers.Position
	eventually(c.t, func() error {
		for _, r := range client.PollFetches(ctx).Records() {
			received = append(received, consumers.Position{Partition: r.Partition, Offset: r.Offset})
		}
		return checkDelivery(received, from, ends)
	})
}
