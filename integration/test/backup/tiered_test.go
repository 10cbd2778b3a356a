package backup

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// tiered are the settings of a topic whose segments are evicted as soon as they are uploaded.
var tiered = []string{"remote.storage.enable=true", "segment.bytes=40000", "local.retention.bytes=1"}

// fillTiered writes several segments to each partition, and waits until the first is evicted.
func (c *cluster) fillTiered(topic string) []*kgo.Record {
	c.t.Helper()
	batch := c.send(newRecords(topic, 30, 5000))
	for _, r := range batch[:partitions] {
		c.replica(topic, r.Partition).awaitGone(r)
	}
	return batch
}

// replica returns the directory of a partition on the first node.
func (c *cluster) replica(topic string, partition int32) directory {
	c.t.Helper()
	path := filepath.Join(c.Node(1).Property("log.dirs"), "partitions", fmt.Sprintf("%s-%d", topic, partition))
	_, err := c.Node(1).FS().Stat(path)
	must(c.t, err)
	return directory{c.t, log.WithJournals(c.Node(1).FS()), path} // with the records in the write cache
}

// awaitCollection deletes a new topic, and waits until garbage collection has removed its records.
// Objects that were unreferenced before the call are then gone too.
func (c *cluster) awaitCollection(store directory) {
	c.t.Helper()
	topic := "garbage-" + rand.Text()
	c.createTopic(topic)
	r := c.produce(topic, 1)[0]
	c.backUp()
	if len(store.holding(r)) == 0 {
		c.t.Fatalf("no object has %s", locate(r))
	}
	c.run("topic delete " + topic)
	store.awaitGone(r)
}

// A restored tiered topic reads the lost cluster's objects, which must outlive that cluster's
// points. So must the objects that a copy shares with a deleted topic.
func TestRestoredTieredTopicKeepsItsObjects(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		store := newDirectory(t)
		lost := start(t, 1, store.settings())
		lost.createTopic(orders, tiered...)
		lost.begin("aborted", orders)(kgo.TryAbort)
		remote := lost.fillTiered(orders)
		lost.begin("open", orders)
		tail := lost.produce(orders, 2)
		lost.backUp()
		lost.destroy()

		c := start(t, 1, store.settings(), shortWindow)
		c.takeOver()
		if len(c.replica(orders, 0).holding(remote[0])) > 0 {
			t.Error("the restore downloaded more than the tail")
		}
		c.requireRecords(orders, remote, tail)
		c.run("cluster retention --resume --force")
		added := c.fillTiered(orders)
		c.backUp()
		c.run("topic restore orders --as copy")
		c.run("topic delete orders")
		c.backUp()
		c.awaitCollection(store)
		c.restart(nil) // empties the cache
		c.requireRecords("copy", remote, tail, added)

		c.run("topic delete copy")
		for _, r := range []*kgo.Record{remote[0], tail[0], added[0]} {
			store.awaitGone(r)
		}
	})
}
