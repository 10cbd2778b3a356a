package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// partitions is the partition count of every topic.
const partitions = 3

// offsets has one offset for each partition of a topic.
type offsets [partitions]int64

func (o offsets) reached(goal offsets) bool {
	for p := range o {
		if o[p] < goal[p] {
			return false
		}
	}
	return true
}

// contents has the records of each partition of a topic, in offset order.
type contents [partitions][]*kgo.Record

func (c *contents) add(records ...*kgo.Record) {
	for _, r := range records {
		c[r.Partition] = append(c[r.Partition], r)
	}
}

// createTopic creates a topic with up to three replicas. Settings have the form key=value.
func (c *cluster) createTopic(topic string, settings ...string) {
	c.t.Helper()
	configs := map[string]*string{}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		configs[key] = &value
	}
	harness.CreateTopic(c.t, c.Brokers(), topic, partitions, int16(min(len(c.Nodes), 3)), configs)
}

// newRecords returns n records for each partition, with unique keys and incompressible values.
func newRecords(topic string, n, size int) (batch []*kgo.Record) {
	for i := range n * partitions {
		value := make([]byte, size)
		rand.Read(value)
		batch = append(batch, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Key: []byte(rand.Text()), Value: value})
	}
	return batch
}

// produce writes n small records to each partition.
func (c *cluster) produce(topic string, n int) []*kgo.Record {
	c.t.Helper()
	return c.send(newRecords(topic, n, 100))
}

// send uses a new idempotent producer, whose ID must not collide with one in a restored log.
func (c *cluster) send(batch []*kgo.Record) []*kgo.Record {
	c.t.Helper()
	client := c.client(kgo.ProducerBatchMaxBytes(32 << 10))
	defer client.Close()
	must(c.t, client.ProduceSync(limited(c.t), batch...).FirstErr())
	return batch
}

// begin writes to every partition of the topic in a transaction. end returns the records.
func (c *cluster) begin(id, topic string) (end func(kgo.TransactionEndTry) []*kgo.Record) {
	c.t.Helper()
	client := c.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	batch := newRecords(topic, 2, 100)
	must(c.t, client.BeginTransaction())
	must(c.t, client.ProduceSync(limited(c.t), batch...).FirstErr())
	return func(outcome kgo.TransactionEndTry) []*kgo.Record {
		c.t.Helper()
		defer client.Close()
		must(c.t, client.EndTransaction(limited(c.t), outcome))
		return batch
	}
}

func (c *cluster) starts(topic string) offsets { return c.listOffsets(topic, c.admin.ListStartOffsets) }
func (c *cluster) ends(topic string) offsets   { return c.listOffsets(topic, c.admin.ListEndOffsets) }

func (c *cluster) listOffsets(topic string, list func(context.Context, ...string) (kadm.ListedOffsets, error)) (all offsets) {
	c.t.Helper()
	eventually(c.t, func() error {
		listed, err := list(c.t.Context(), topic)
		if err = errors.Join(err, listed.Error()); err != nil || len(listed[topic]) != partitions {
			return fmt.Errorf("listed offsets of %d partitions of %s: %v", len(listed[topic]), topic, err)
		}
		listed.Each(func(o kadm.ListedOffset) { all[o.Partition] = o.Offset })
		return nil
	})
	return all
}

// read returns what a read_committed consumer sees. A transaction that stays open fails the test.
func (c *cluster) read(topic string) (all contents) {
	c.t.Helper()
	next, ends, ctx := c.starts(topic), c.ends(topic), limited(c.t)
	client := c.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer client.Close()
	for !next.reached(ends) {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && !kerr.IsRetriable(err) {
			c.t.Fatalf("read %s up to %v of %v: %v", topic, next, ends, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			next[r.Partition] = r.Offset + 1
			if !r.Attrs.IsControl() {
				all.add(r)
			}
		})
	}
	return all
}

// requireRecords fails the test unless read returns exactly the given records, at their offsets.
func (c *cluster) requireRecords(topic string, batches ...[]*kgo.Record) {
	c.t.Helper()
	var want contents
	for _, batch := range batches {
		want.add(batch...)
	}
	for p, got := range c.read(topic) {
		for i := range min(len(got), len(want[p])) {
			if describe(got[i]) != describe(want[p][i]) {
				c.t.Fatalf("%s-%d has %s, want %s", topic, p, describe(got[i]), describe(want[p][i]))
			}
		}
		if len(got) != len(want[p]) {
			c.t.Fatalf("%s-%d has %d records, want %d", topic, p, len(got), len(want[p]))
		}
	}
}

func describe(r *kgo.Record) string {
	return fmt.Sprintf("offset %d (key %s, value CRC %08x, timestamp %d)", r.Offset, r.Key, crc32.ChecksumIEEE(r.Value), r.Timestamp.UnixMilli())
}

func (c *cluster) commit(group, topic string, at offsets) {
	c.t.Helper()
	all := kadm.Offsets{}
	for p, offset := range at {
		all.AddOffset(topic, int32(p), offset, -1)
	}
	eventually(c.t, func() error { return c.admin.CommitAllOffsets(c.t.Context(), group, all) })
}

// committed returns a group's offsets, with 0 for a partition that has none.
func (c *cluster) committed(group, topic string) (at offsets) {
	c.t.Helper()
	eventually(c.t, func() (err error) {
		at, err = c.fetchOffsets(c.t.Context(), group, topic)
		return err
	})
	return at
}

func (c *cluster) fetchOffsets(ctx context.Context, group, topic string) (at offsets, err error) {
	fetched, err := c.admin.FetchOffsets(ctx, group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return at, nil
	}
	for p, o := range fetched[topic] {
		at[p] = max(o.At, 0)
	}
	return at, errors.Join(err, fetched.Error())
}

func (c *cluster) requireCommitted(group, topic string, want offsets) {
	c.t.Helper()
	if got := c.committed(group, topic); got != want {
		c.t.Errorf("group %s has offsets %v in %s, want %v", group, got, topic, want)
	}
}

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), harness.StartLimit)
	t.Cleanup(cancel)
	return ctx
}
