package migration

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// smallSegments makes every topic have sealed segments.
const smallSegments = "8192"

// declareHistory declares the topics that seedHistory fills.
func (c *cluster) declareHistory() {
	c.declare("codecs", c.spread(3), object{"segment.bytes": smallSegments, "retention.ms": "31536000000"})
	c.declare("compacted", c.spread(1), object{"segment.bytes": smallSegments, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"})
	c.declare("empty", c.spread(1), object{})
	if c.security != nil {
		c.declare("secured", c.spread(1), object{})
	}
	if len(c.laterFormats()) > 0 {
		c.declare("mixed", c.spread(1), object{"segment.bytes": smallSegments, "message.format.version": "0.9.0"})
	}
	if c.hasTransactions() {
		c.declare("trimmed", c.spread(1), object{"segment.bytes": smallSegments})
		c.declare("pending", c.spread(2), object{"segment.bytes": smallSegments})
	}
}

// laterFormats returns the values of message.format.version for magic 1 and 2, where the release can choose.
func (c *cluster) laterFormats() []string {
	switch c.Release {
	case "0.10.2.2":
		return []string{"0.10.2"}
	case "1.1.1", "2.8.2":
		return []string{"0.10.2", "0.11.0"}
	}
	return nil
}

// fill writes batches of ten records to each partition. Keys repeat, except for one in every third batch.
func (c *cluster) fill(client *kgo.Client, topic, label string, batches int) {
	c.t.Helper()
	for b := range batches {
		var records []*kgo.Record
		for p := range c.topics[topic] {
			for i := range 10 {
				id := fmt.Sprint(label, "-", p, "-", b, "-", i)
				key := fmt.Sprint("key-", i)
				if i == 4 && b%3 == 0 {
					key = id
				}
				records = append(records, &kgo.Record{Topic: topic, Partition: int32(p), Key: []byte(key),
					Value: fmt.Appendf(nil, "%s %x %s", id, sha256.Sum256([]byte(id)), strings.Repeat(".", 100))})
			}
		}
		c.must(client.ProduceSync(c.context(), records...).FirstErr())
	}
}

func (c *cluster) fillWith(topic string, batches int, codecs ...kgo.CompressionCodec) {
	c.t.Helper()
	for i, codec := range codecs {
		client := c.client(kgo.ProducerBatchCompression(codec), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(5*time.Millisecond))
		c.fill(client, topic, fmt.Sprint("codec", i), batches)
		client.Close()
	}
}

// seedHistory writes what a cluster accumulates over time.
func (c *cluster) seedHistory() {
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression()}
	if c.Release == "0.8.2.2" { // its cleaner cannot read compressed messages
		c.fillWith("compacted", 20, codecs[0])
	} else {
		c.fillWith("compacted", 12, codecs[1], codecs[0])
	}
	c.fillWith("codecs", 5, codecs...)
	if c.Release.AtLeast("0.10.2.2") {
		c.fillWith("codecs", 5, kgo.Lz4Compression())
	}
	if c.Release.AtLeast("2.8.2") {
		c.fillWith("codecs", 5, kgo.ZstdCompression())
	}
	c.seedMixedFormats(codecs)
	if c.security != nil {
		c.seedSecurity()
	}
	c.commit("idle-kafka", 17)
	c.commit("idle-both", 5) // its znode below differs
	c.setZnodes(object{c.Chroot + "/consumers/idle-zookeeper/offsets/codecs/0": 23, c.Chroot + "/consumers/idle-both/offsets/codecs/0": 29,
		c.Chroot + "/consumers/idle-zookeeper/ids": nil, // as a stopped consumer leaves it
		"/application/settings":                    object{"colour": "green"}})
	if c.hasTransactions() {
		c.fillWith("trimmed", 12, codecs[0])
		admin := kadm.NewClient(c.client())
		defer admin.Close()
		deleted, err := admin.DeleteRecords(c.context(), offsetOf("trimmed", 55))
		c.must(errors.Join(err, deleted.Error()))
		altered, err := admin.AlterBrokerConfigsState(c.context(), []kadm.AlterConfig{{Name: "log.retention.ms", Value: new("2592000000")}})
		c.must(err)
		c.must(altered[0].Err)
	}
	c.eventually(func() error {
		for _, id := range c.topics["compacted"][0] {
			checkpoint, _ := os.ReadFile(filepath.Join(c.replicaDir(id, "compacted-0"), "..", "cleaner-offset-checkpoint"))
			if !strings.Contains(string(checkpoint), "compacted 0") {
				return fmt.Errorf("broker %d has not compacted its log", id)
			}
		}
		return nil
	})
}

// replicaDir returns Kafka's directory of a replica.
func (c *cluster) replicaDir(broker int, partition string) string {
	c.t.Helper()
	for _, dir := range c.Brokers[broker].LogDirs {
		if _, err := os.Stat(filepath.Join(dir, partition)); err == nil {
			return filepath.Join(dir, partition)
		}
	}
	c.t.Fatalf("broker %d has no directory for %s", broker, partition)
	return ""
}

// seedMixedFormats upgrades the message format of a topic between writes.
func (c *cluster) seedMixedFormats(codecs []kgo.CompressionCodec) {
	if len(c.laterFormats()) == 0 {
		return
	}
	conn := c.zookeeper()
	defer conn.Close()
	c.fillWith("mixed", 3, codecs...)
	for i, format := range c.laterFormats() {
		c.setZnodes(object{c.Chroot + "/config/topics/mixed": object{"version": 1,
			"config": object{"segment.bytes": smallSegments, "message.format.version": format}}})
		_, err := conn.Create(c.Chroot+"/config/changes/config_change_", []byte(`{"version":2,"entity_path":"topics/mixed"}`),
			zk.FlagSequence, zk.WorldACL(zk.PermAll))
		c.must(err)
		c.eventually(func() error { // Kafka does not acknowledge the notification
			c.fillWith("mixed", 1, codecs[0])
			if magic := c.lastMagic("mixed"); magic != i+1 {
				return fmt.Errorf("format %s is not in effect: the last entry has magic %d", format, magic)
			}
			return nil
		})
		c.fillWith("mixed", 3, codecs...)
	}
}

// lastMagic returns the magic byte of the last entry in the active segment of partition 0, or -1 if
// that segment is empty.
func (c *cluster) lastMagic(topic string) int {
	segments, err := filepath.Glob(filepath.Join(c.replicaDir(c.topics[topic][0][0], topic+"-0"), "*.log"))
	c.must(err)
	data, err := os.ReadFile(segments[len(segments)-1])
	c.must(err)
	magic := -1
	for at := 0; at+16 < len(data); at += 12 + int(binary.BigEndian.Uint32(data[at+8:])) { // the same positions in every format
		magic = int(data[at+16])
	}
	return magic
}

func offsetOf(topic string, at int64) kadm.Offsets {
	return kadm.Offsets{topic: {0: {Topic: topic, At: at, LeaderEpoch: -1, Metadata: "note"}}}
}

// commit stores an offset of codecs-0 through the Kafka protocol.
func (c *cluster) commit(group string, at int64) {
	c.t.Helper()
	admin := kadm.NewClient(c.client())
	defer admin.Close()
	c.eventually(func() error { return admin.CommitAllOffsets(c.context(), group, offsetOf("codecs", at)) })
}

// openTransaction commits one transaction, aborts one, and leaves a third open. Its values start with the id and "-open".
func (c *cluster) openTransaction(id string, opts ...kgo.Opt) *kgo.Client {
	client := c.client(append(opts, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))...)
	c.t.Cleanup(client.Close)
	for _, outcome := range []string{"committed", "aborted", "open"} {
		c.must(client.BeginTransaction())
		c.fill(client, "pending", id+"-"+outcome, 3)
		if outcome != "open" {
			c.must(client.EndTransaction(c.context(), outcome == "committed"))
		}
	}
	return client
}
