// Package bytime finds offsets by time for the commands that take one. A record without a timestamp has the time at
// which it arrived (package arrival), and no record before a result is as new as the requested time.
package bytime

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
)

// searchTimeout is how long a leader may take. It may have to read the batch headers of several segments.
const searchTimeout = 10 * time.Minute

// Finder looks up offsets, and reports each result that a record without a timestamp has decided.
type Finder struct {
	Brokers *connect.Brokers
	Stderr  io.Writer
	// Deletes makes a lookup fail if a leader does not know it, instead of searching that leader's records.
	Deletes bool
}

// result is the outcome of a lookup in one partition.
type result struct {
	offset    int64
	precision arrival.Precision
	// ignoresUntimed means that the leader does not know the lookup, and has considered only timestamps.
	ignoresUntimed bool
}

// Find returns the first offset that may be as new as ms in each partition of ends, or the offset in ends if all
// records are older. The caller must have listed ends before, so that a record that arrives meanwhile is not skipped.
func (f Finder) Find(ctx context.Context, ms int64, ends kadm.ListedOffsets) (kadm.ListedOffsets, error) {
	cl, err := f.Brokers.Client(ctx)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	results, err := askLeaders(ctx, cl, ms, ends)
	if err != nil {
		return nil, err
	}
	old := oldLeaders{Finder: f, client: cl, ms: ms}
	out := kadm.ListedOffsets{}
	for _, topic := range slices.Sorted(maps.Keys(ends)) {
		out[topic] = map[int32]kadm.ListedOffset{}
		for _, p := range slices.Sorted(maps.Keys(ends[topic])) {
			tp := id.TopicPartition{Topic: topic, Partition: p}
			r, responded := results[tp]
			if !responded {
				return nil, fmt.Errorf("the leader of %s-%d returned no offset: retry", topic, p)
			}
			if r.offset < 0 {
				r.offset = ends[topic][p].Offset
			}
			if r.ignoresUntimed {
				if r, err = old.correct(ctx, tp, r.offset); err != nil {
					return nil, err
				}
			}
			if text := r.precision.Describe(id.Offset(r.offset)); text != "" {
				fmt.Fprintf(f.Stderr, "note: %s-%d: %s\n", topic, p, text)
			}
			out[topic][p] = kadm.ListedOffset{Topic: topic, Partition: p, Offset: r.offset}
		}
	}
	return out, nil
}

func askLeaders(ctx context.Context, cl *kgo.Client, ms int64, of kadm.ListedOffsets) (map[id.TopicPartition]result, error) {
	req, now := kmsg.NewPtrListOffsetsRequest(), time.Now()
	req.TimeoutMillis = int32(searchTimeout.Milliseconds())
	for topic, partitions := range of {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for p := range partitions {
			t.Partitions = append(t.Partitions, arrival.Lookup(p, ms, now))
		}
		if len(t.Partitions) > 0 {
			req.Topics = append(req.Topics, t)
		}
	}
	if len(req.Topics) == 0 {
		return nil, nil
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, fmt.Errorf("list offsets by time: %w", err)
	}
	results := map[id.TopicPartition]result{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("list the offset of %s-%d by time: %w", t.Topic, p.Partition, err)
			}
			precision, known := arrival.PrecisionOf(&p)
			results[id.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = result{p.Offset, precision, !known}
		}
	}
	return results, nil
}
