package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// compareNodes (C12, C13) waits until every replica is in sync again. Then it compares the nodes' disks.
func (c *chaos) compareNodes() {
	var ends kadm.ListedOffsets
	testtool.Eventually(&c.stage, harness.StartLimit, func() (err error) {
		admin := kadm.NewClient(c.client)
		if ends, err = admin.ListEndOffsets(context.Background(), c.load.Whole()...); err != nil {
			return err
		}
		return ends.Error()
	})
	if c.upgraded == nil { // the earlier build moves nothing
		c.moving = ends.Offsets().TopicsSet()
		c.awaitMoves(step{})
	}
	topics := harness.AwaitInSync(&c.stage, c.cluster.Brokers())
	c.nobodyEnded()
	if c.kafka {
		return
	}
	if c.upgraded == nil {
		testtool.Eventually(&c.stage, harness.StartLimit, func() error { return c.nothingLeftOver(topics) })
		c.awaitRest(topics)
	}
	ends.Each(func(end kadm.ListedOffset) { // the files have only what was synced
		var replicas []string
		for _, broker := range topics[end.Topic].Partitions[end.Partition].Replicas {
			replicas = append(replicas, c.replicaDir(int(broker), end.Topic, end.Partition))
		}
		rotten := slices.ContainsFunc(c.rotten, func(dir string) bool { return filepath.Base(dir) == filepath.Base(replicas[0]) })
		compare := func() error { return sameBytes(replicas, id.Offset(end.Offset), rotten) }
		if rotten { // the scrub may not have reached it yet
			testtool.Eventually(&c.stage, harness.StartLimit, compare)
		} else if err := compare(); err != nil {
			c.stage.Error(err)
		}
	})
	c.compareLogs()
}

// nothingLeftOver (C15): what was deleted or moved away has left the disks. But after a recovery a node keeps what it finds, and says so.
func (c *chaos) nothingLeftOver(topics kadm.TopicDetails) error {
	wanted := map[string]bool{}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		for _, broker := range p.Replicas {
			wanted[c.replicaDir(int(broker), p.Topic, p.Partition)] = true
		}
	})
	recovered := slices.ContainsFunc(c.events, func(e event) bool { return e.Kind == "recover" })
	for _, n := range c.running() {
		dirs, _ := filepath.Glob(c.replicaDir(n.ID, "verify", "*")) // the pattern is sound
		kept := func(dir string) bool {
			return wanted[dir] || recovered && n.Logged(dir+" ", "this broker is no replica") > 0
		}
		if dirs = slices.DeleteFunc(dirs, kept); len(dirs) > 0 {
			return fmt.Errorf("these are no replicas, and stay on the disk: %v", dirs)
		}
	}
	return nil
}

func (c *chaos) replicaDir(node int, topic string, partition any) string {
	return filepath.Join(c.cluster.Node(node).Property("log.dirs"), "partitions", fmt.Sprintf("%s-%v", topic, partition))
}

// sameBytes: the replicas of a partition hold the same batches below its high watermark. Where a bit was changed, leader epochs do not count: no
// checksum finds a changed one.
func sameBytes(dirs []string, end id.Offset, rotten bool) error {
	var first []byte
	for _, dir := range dirs {
		sum, next := sha256.New(), id.Offset(0)
		_, err := log.Inspect(vfs.OS(), dir, func(_ id.Offset, _ int64, b record.Batch) error {
			if next < end && b.BaseOffset() == next {
				if rotten {
					b.Assign(next, 0)
				}
				sum.Write(b)
				next = b.LastOffset() + 1
			}
			return nil
		})
		switch {
		case err != nil:
			return err
		case next < end:
			return fmt.Errorf("%s is in sync up to offset %d, and lacks offset %d", dir, end, next)
		case first == nil:
			first = sum.Sum(nil)
		case !slices.Equal(first, sum.Sum(nil)):
			return fmt.Errorf("%s and %s differ below offset %d; `barnabas log dump` shows them", dirs[0], dir, end)
		}
	}
	return nil
}
