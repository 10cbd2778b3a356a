//go:build release

package mirroring

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// newRecords returns n unique records for each partition.
func newRecords(topic string, n int) (batch []*kgo.Record) {
	for i := range n * partitions {
		key := rand.Text()
		batch = append(batch, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Key: []byte(key), Value: []byte(strings.Repeat(key, 3)),
			Headers: []kgo.RecordHeader{{Key: "index", Value: fmt.Append(nil, i)}}})
	}
	return batch
}

func (s *disasterSite) produce(client *kgo.Client, topic string) []*kgo.Record {
	s.t.Helper()
	batch := newRecords(topic, batchRecords)
	if err := client.ProduceSync(limited(s.t), batch...).FirstErr(); err != nil {
		s.t.Fatalf("produce to %s at %s: %v", topic, s.name, err)
	}
	return batch
}

func (s *disasterSite) requireReadOnly() {
	s.t.Helper()
	for _, result := range s.client().ProduceSync(limited(s.t), newRecords(orders, 1)...) {
		if refusal := (*kerr.Error)(nil); !errors.As(result.Err, &refusal) || refusal.Retriable {
			s.t.Fatalf("produce to a mirrored topic at %s: got %v, want a permanent error", s.name, result.Err)
		}
	}
}

// startLoad runs an idempotent producer. stop returns its records, all acknowledged.
func (s *disasterSite) startLoad() (stop func() []*kgo.Record) {
	client := s.client()
	running, cancel := context.WithCancel(s.t.Context())
	var sent []*kgo.Record
	var results kgo.FirstErrPromise
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; running.Err() == nil; time.Sleep(25 * time.Millisecond) {
			for _, r := range newRecords(orders, 2) {
				sent = append(sent, r)
				client.Produce(s.t.Context(), r, results.Promise())
			}
		}
	})
	s.t.Cleanup(wg.Wait)
	return func() []*kgo.Record {
		s.t.Helper()
		cancel()
		wg.Wait()
		if err := client.Flush(limited(s.t)); err != nil {
			s.t.Fatalf("flush at %s: %v", s.name, err)
		}
		if err := results.Err(); err != nil {
			s.t.Fatalf("produce at %s: %v", s.name, err)
		}
		return sent
	}
}

// begin writes to every partition of payments in a transaction. end returns the records.
func (s *disasterSite) begin(id string) (end func(kgo.TransactionEndTry) []*kgo.Record) {
	s.t.Helper()
	client := s.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	if err := client.BeginTransaction(); err != nil {
		s.t.Fatal(err)
	}
	batch := s.produce(client, payments)
	return func(outcome kgo.TransactionEndTry) []*kgo.Record {
		s.t.Helper()
		defer client.Close()
		if err := client.EndTransaction(limited(s.t), outcome); err != nil {
			s.t.Fatalf("end transaction %s at %s: %v", id, s.name, err)
		}
		return batch
	}
}

// groups has, for each consumer group, a member that reads n records of orders, commits and leaves. Without committed offsets it starts at 0.
var groups = map[string]func(s *disasterSite, group string, n int) []position{
	"high-level": (*disasterSite).consumeWithZooKeeper,
	"modern":     (*disasterSite).consumeWithCoordinator,
}

func (s *disasterSite) consumeWithZooKeeper(group string, n int) (received []position) {
	s.t.Helper()
	out := harness.Tool(s.t, testtool.Programs, "HighLevelConsumer082", "", "--zookeeper", s.ZooKeeper(), "--group", group, "--topic", orders,
		"--limit", fmt.Sprint(n), "--session-timeout-ms", "30000")
	for line := range strings.Lines(out) {
		var entry struct {
			position
			Event string
		}
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			s.t.Fatalf("%q: %v", line, err)
		}
		if entry.Event == "" {
			received = append(received, entry.position)
		}
	}
	return received
}

func (s *disasterSite) consumeWithCoordinator(group string, n int) (received []position) {
	s.t.Helper()
	client, ctx := s.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(orders), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond)), limited(s.t)
	defer client.Close()
	for len(received) < n {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && !kerr.IsRetriable(err) {
			s.t.Fatalf("group %s at %s, after %d of %d records: %v", group, s.name, len(received), n, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { received = append(received, position{r.Topic, r.Partition, r.Offset}) })
	}
	if err := client.CommitUncommittedOffsets(ctx); err != nil {
		s.t.Fatal(err)
	}
	return received
}

// resumeGroups requires each group to receive exactly the records from the given offsets to the end, which it returns.
func (s *disasterSite) resumeGroups(from offsets) offsets {
	s.t.Helper()
	ends, n := s.ends(orders), 0
	for p := range ends {
		n += int(ends[p] - from[p])
	}
	for group, consume := range groups {
		next := from
		for _, at := range consume(s, group, n) {
			if at.Offset != next[at.Partition] {
				s.t.Fatalf("group %s at %s received offset %d of partition %d, want %d", group, s.name, at.Offset, at.Partition, next[at.Partition])
			}
			next[at.Partition]++
		}
		if next != ends || next == from {
			s.t.Fatalf("group %s at %s read from %v to %v, and the topic ends at %v", group, s.name, from, next, ends)
		}
	}
	return ends
}

func (s *disasterSite) awaitCommitted(want offsets) {
	s.t.Helper()
	for group := range groups {
		testtool.Eventually(s.t, harness.StartLimit, func() error {
			var got offsets
			fetched, err := s.admin.FetchOffsets(s.t.Context(), group)
			fetched.Each(func(o kadm.OffsetResponse) { got[o.Partition] = o.At })
			if got != want {
				return errors.Join(fmt.Errorf("group %s at %s has offsets %v, want %v", group, s.name, got, want), err)
			}
			return nil
		})
	}
}
