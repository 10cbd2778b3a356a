package consume

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/connect"
)

// The number of offsets that a backward search reads at a time starts small and doubles.
const MinTailWindow, maxTailWindow = 16, 1 << 20

// tailReader finds the last records of a topic's partitions. Subtracting from the end offset is not enough:
// transaction markers, aborted records and compaction leave offsets without a visible record.
type tailReader struct{ connect.Fetcher }

// narrowToTail applies --last to the spans, whose lower bounds are in begin. For an end with
// read_committed, it also moves each end behind the last visible record, because the consumer would
// wait forever for an aborted one.
func (o consumeOptions) narrowToTail(ctx context.Context, topic string, spans map[int32]span, begin map[int32]kadm.ListedOffset) error {
	committed := o.isolation == readCommitted
	if o.last == 0 && !(committed && o.hasEnd()) {
		return nil
	}
	cl, err := o.Client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	metadata, err := kadm.NewClient(cl).Metadata(ctx, topic)
	if err != nil {
		return err
	}
	reader := tailReader{connect.Fetcher{Client: cl, Topic: metadata.Topics[topic], Committed: committed}}
	for p, s := range spans {
		if o.last > 0 {
			s.from = begin[p].Offset
		}
		tail, err := reader.last(ctx, p, s, max(o.last, 1))
		if err != nil {
			return fmt.Errorf("find the last records of %s-%d: %w", topic, p, err)
		}
		// Without --last, only the end was searched for, so a span with records keeps its start.
		if o.last == 0 && tail.from < tail.end {
			tail.from = s.from
		}
		spans[p] = tail
	}
	return nil
}

// last returns the smallest span with the last n records of s, or an empty span at its end if it has none.
func (r tailReader) last(ctx context.Context, partition int32, s span, n int64) (span, error) {
	tail := span{s.end, s.end}
	for window := max(n, MinTailWindow); n > 0 && s.from < s.end; window *= 2 {
		window = min(window, maxTailWindow)
		from := max(s.from, s.end-window)
		offsets, err := r.visible(ctx, partition, span{from, s.end})
		if err != nil {
			return tail, err
		}
		if found := int64(len(offsets)); found > 0 {
			if tail.from == tail.end {
				tail.end = offsets[found-1] + 1
			}
			tail.from = offsets[max(found-n, 0)]
			n -= found
		}
		s.end = from
	}
	return tail, nil
}

// visible returns the offsets in s at which a consumer receives a record.
func (r tailReader) visible(ctx context.Context, partition int32, s span) (offsets []int64, err error) {
	for s.from < s.end {
		records, next, err := r.Fetch(ctx, partition, s.from)
		if err != nil {
			return nil, err
		}
		for _, record := range records {
			if record.Offset < s.end {
				offsets = append(offsets, record.Offset)
			}
		}
		if next <= s.from { // compaction removed the rest
			break
		}
		s.from = next
	}
	return offsets, nil
}
