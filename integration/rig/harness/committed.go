package harness

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// CommittedReader consumes a topic from offset 0 with read_committed until its test ends. Records
// must have the headers of member.InTransaction.
type CommittedReader struct {
	name, topic string
	brokers     []string

	mu       sync.Mutex
	reads    []check.Written
	next     map[int32]int64 // next offset by partition, counting transaction markers
	fetchErr error
}

// ReadCommitted starts a reader.
func ReadCommitted(t testing.TB, brokers []string, topic, name string) *CommittedReader {
	t.Helper()
	r := &CommittedReader{name: name, topic: topic, brokers: brokers, next: map[int32]int64{}}
	from := map[int32]kgo.Offset{}
	_, ends := bounds(t, brokers, topic)
	for p := range ends {
		from[p] = kgo.NewOffset().At(0)
	}
	client := Client(t, brokers, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			r.take(client.PollFetches(ctx))
		}
	}()
	return r
}

// take records the result of one poll. Errors that are not retriable are kept for Await and AwaitEnd to report.
func (r *CommittedReader) take(fetches kgo.Fetches) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fetches.EachError(func(_ string, p int32, err error) {
		if !kerr.IsRetriable(err) && !errors.Is(err, context.Canceled) {
			r.fetchErr = errors.Join(r.fetchErr, fmt.Errorf("%s reads %s-%d: %w", r.name, r.topic, p, err))
		}
	})
	fetches.EachRecord(func(in *kgo.Record) {
		r.next[in.Partition] = in.Offset + 1
		if in.Attrs.IsControl() {
			return
		}
		c := check.Written{Record: check.NewRecord(r.name, in.Topic, in.Partition, in.Offset, in.Key, in.Value)}
		for _, h := range in.Headers {
			switch h.Key {
			case member.TransactionHeader:
				c.Transaction = string(h.Value)
			case member.SizeHeader:
				c.Size, _ = strconv.Atoi(string(h.Value)) // a parse error yields 0, which the checker reports
			}
		}
		r.reads = append(r.reads, c)
	})
}

// Reads returns what was received so far.
func (r *CommittedReader) Reads() []check.Written {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]check.Written(nil), r.reads...)
}

// Await waits until n records have been received.
func (r *CommittedReader) Await(t testing.TB, n int) {
	t.Helper()
	testtool.Eventually(t, StartLimit, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(r.reads) < n {
			return errors.Join(fmt.Errorf("%s received %d records of %s, want %d", r.name, len(r.reads), r.topic, n), r.fetchErr)
		}
		return nil
	})
}

// AwaitEnd waits until the reader reaches the current end offsets. An open transaction blocks it.
func (r *CommittedReader) AwaitEnd(t testing.TB) {
	t.Helper()
	_, ends := bounds(t, r.brokers, r.topic)
	testtool.Eventually(t, StartLimit, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		for p, end := range ends {
			if r.next[p] < end {
				return errors.Join(fmt.Errorf("%s has read %s-%d to offset %d, and it ends at %d", r.name, r.topic, p, r.next[p], end), r.fetchErr)
			}
		}
		return nil
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fetchErr != nil {
		t.Error(r.fetchErr)
	}
}
