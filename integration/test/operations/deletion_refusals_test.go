package operations

import (
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestRetentionStaysPausedWhileAPartitionIsUnavailable(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		o := operator{t, c.Node(1)}
		o.run("", "topic create t -p 3 -r 1", "created")
		o.run("", "config set broker all barnabas.retention.paused=true", "")
		c.Node(3).Kill()
		o.await("cluster retention", "paused")
		testtool.Eventually(t, harness.StartLimit, func() error { return o.check(false, "", "cluster retention --resume", "unavailable partitions") })
		o.await("cluster retention", "paused")
		o.await("cluster retention --resume --force", "are running")
	})
}

func TestUndeleteReplacesNoTopicWhileDeletionIsDisabled(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Properties: map[string]string{"log.segment.delete.delay.ms": "3600000"}})
		o := operator{t, c.Node(1)}
		o.run("", "topic create t -p 1", "created")
		o.run("", "topic delete t", "deleted")
		o.run("", "topic create t -p 1", "created")
		o.run("newer\n", "produce -t t", "")
		o.n.Kill()
		o.n.Configure(map[string]string{"delete.topic.enable": "false"})
		o.n.Start()
		c.AwaitServing()
		o.await("topic undelete", "")
		o.refused("topic undelete t --replace", "delete.topic.enable is false")
		o.run("", "consume -t t --from-beginning -n 1", "newer")
	})
}
