package backup

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// releasedBucket is a directory store that version 0.3.0 (commit 26254f21) wrote in writeBucket.
const releasedBucket = "testdata/bucket-0.3.0.zip"

var bucketWriter = flag.String("write-bucket", "", "path of a 0.3.0 binary with which to write "+releasedBucket+" again")

// fixedRecords returns the same records on every call, for the offsets [from, to) of each partition.
func fixedRecords(topic string, from, to int64) (batch []*kgo.Record) {
	for offset := from; offset < to; offset++ {
		for p := range int32(partitions) {
			key := fmt.Appendf(nil, "%s/%d/%d;", topic, p, offset)
			batch = append(batch, &kgo.Record{Topic: topic, Partition: p, Offset: offset, Key: key, Value: bytes.Repeat(key, 300), Timestamp: time.UnixMilli(1e12 + offset)})
		}
	}
	return batch
}

func writeBucket(t *testing.T, binary string) {
	store := newDirectory(t)
	c := prepare(t, harness.Options{Nodes: 1}, store.settings(), manualRounds)
	c.Node(1).Use(binary)
	c.startNodes()
	c.createTopic(orders, "retention.ms=-1", "max.message.bytes=765432")
	c.createTopic("history", append([]string{"retention.ms=-1"}, tiered...)...)
	c.createTopic("deleted", "cleanup.policy=compact")
	c.send(fixedRecords(orders, 0, 10))
	c.send(fixedRecords("deleted", 0, 5))
	history := c.send(fixedRecords("history", 0, 30))
	c.backUp()
	c.replica("history", 0).awaitGone(history[0])
	c.run("topic delete deleted")
	c.send(fixedRecords(orders, 10, 11))
	c.begin("aborted", orders)(kgo.TryAbort)
	c.begin("open", orders)
	c.commit("billing", orders, offsets{1, 2, 3})
	c.backUp()
	c.destroy()

	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	must(t, errors.Join(w.AddFS(os.DirFS(store.path)), w.Close()))
	must(t, os.WriteFile(releasedBucket, packed.Bytes(), 0o644))
}

// A bucket of 0.3.0 can be verified, restored and continued.
func TestBucketOfVersion030(t *testing.T) {
	if *bucketWriter != "" {
		writeBucket(t, *bucketWriter)
	}
	harness.Run(t, func(t *testing.T) {
		packed, err := zip.OpenReader(releasedBucket)
		must(t, err)
		defer packed.Close()
		store := newDirectory(t)
		must(t, os.CopyFS(store.path, packed))

		c := start(t, 1, store.settings(), properties{"backup.retention.ms": "3153600000000"}) // its points must not expire
		c.run("backup verify")
		c.takeOver()
		c.run("topic restore deleted")
		c.requireRecords(orders, fixedRecords(orders, 0, 11))
		c.requireRecords("history", fixedRecords("history", 0, 30))
		c.requireRecords("deleted", fixedRecords("deleted", 0, 5))
		c.requireCommitted("billing", orders, offsets{1, 2, 3})
		fixture.WantContains(t, c.run("config get topic orders"), "765432")

		added := c.produce(orders, 2)
		c.send(fixedRecords("history", 30, 60))
		c.backUp()
		c.run("backup verify")
		c.destroy()
		restored := drill(t, store.settings())
		restored.requireRecords(orders, fixedRecords(orders, 0, 11), added)
		restored.requireRecords("history", fixedRecords("history", 0, 60))
	})
}
