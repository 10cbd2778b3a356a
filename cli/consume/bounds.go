package consume

import (
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/bytime"
	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

// bound is a parsed --offset or --until.
type bound struct {
	kind  boundKind
	value int64 // the offset, or milliseconds since 1970
}

type boundKind int

const (
	atLatest boundKind = iota
	atEarliest
	atOffset
	atTime
)

func parseBound(flag, text string, now time.Time) (bound, error) {
	if n, err := strconv.ParseUint(text, 10, 63); err == nil {
		return bound{atOffset, int64(n)}, nil
	}
	place, err := request.ParsePlace(text, now)
	switch {
	case err != nil:
		return bound{}, cmdline.Usagef("%s %w", flag, err)
	case place.Time == request.Earliest:
		return bound{kind: atEarliest}, nil
	case place.Time == request.Latest:
		return bound{kind: atLatest}, nil
	}
	return bound{atTime, place.Time}, nil
}

// bounds returns the start and the end of what a simple consumer reads.
func (o consumeOptions) bounds(now time.Time) (start, end bound, err error) {
	start, err = parseBound("--offset", o.offset, now)
	if err != nil || o.until == "" {
		return start, bound{kind: atLatest}, err
	}
	end, err = parseBound("--until", o.until, now)
	switch {
	case err != nil:
	case end.kind == atEarliest:
		err = cmdline.Usagef("--until %s selects no record: use an offset or a time", o.until)
	case end.kind == start.kind && end.value < start.value:
		err = cmdline.Usagef("--until %s is before --offset %s: swap them", o.until, o.offset)
	}
	return start, end, err
}

// hasEnd reports whether a simple consumer stops at the ends of its spans.
func (o consumeOptions) hasEnd() bool { return o.exitAtEnd || o.until != "" }

// awaitEnd returns when an end by time has passed, because only then can it be looked up.
func (o consumeOptions) awaitEnd(ctx context.Context, stderr io.Writer, end bound) error {
	if end.kind != atTime || o.exitAtEnd {
		return nil
	}
	when := time.UnixMilli(end.value)
	if time.Until(when) <= 0 {
		return nil
	}
	fmt.Fprintf(stderr, "note: waiting until %s to print the range; --exit-at-end prints what exists now\n", when.Format(time.RFC3339))
	if !clock.Sleep(ctx, time.Until(when)) {
		return ctx.Err()
	}
	return nil
}

// offsetsAt returns a bound's offset in each selected partition of a topic. An offset may be out of range.
func (o consumeOptions) offsetsAt(ctx context.Context, stderr io.Writer, logs topicOffsets, b bound) (map[int32]int64, error) {
	selected := maps.Clone(logs.end)
	maps.DeleteFunc(selected, func(p int32, _ kadm.ListedOffset) bool { return !o.selects(p) })
	if b.kind == atTime {
		found, err := bytime.Finder{Brokers: &o.Brokers, Stderr: stderr}.Find(ctx, b.value, kadm.ListedOffsets{logs.topic: selected})
		if err != nil {
			return nil, fmt.Errorf("offsets of topic %s by time: %w", logs.topic, err)
		}
		selected = found[logs.topic]
	}
	offsets := map[int32]int64{}
	for p, listed := range selected {
		switch b.kind {
		case atLatest:
			offsets[p] = max(logs.readable[p].Offset, logs.begin[p].Offset)
		case atEarliest:
			offsets[p] = logs.begin[p].Offset
		case atOffset:
			offsets[p] = b.value
		case atTime:
			offsets[p] = listed.Offset
		}
	}
	return offsets, nil
}

// topicOffsets has the log start offsets, the high watermarks and the ends of what the isolation level admits.
type topicOffsets struct {
	topic                string
	begin, end, readable map[int32]kadm.ListedOffset
}

func (o consumeOptions) listOffsets(ctx context.Context, topic string) (none topicOffsets, _ error) {
	adm, err := o.KafkaAdmin(ctx)
	if err != nil {
		return none, err
	}
	defer adm.Close()
	begin, err := listed(adm.ListStartOffsets(ctx, topic))
	if err != nil {
		return none, fmt.Errorf("offsets of topic %s: %w", topic, err)
	}
	end, err := listed(adm.ListEndOffsets(ctx, topic))
	if err != nil {
		return none, fmt.Errorf("offsets of topic %s: %w", topic, err)
	}
	readable := end
	if o.isolation == readCommitted {
		if readable, err = listed(adm.ListCommittedOffsets(ctx, topic)); err != nil {
			return none, fmt.Errorf("last stable offsets of topic %s: %w", topic, err)
		}
	}
	return topicOffsets{topic, begin[topic], end[topic], readable[topic]}, nil
}

// starts returns the first offset to read in each selected partition of a topic.
func (o consumeOptions) starts(ctx context.Context, stderr io.Writer, logs topicOffsets, start bound) (map[int32]int64, error) {
	starts, err := o.offsetsAt(ctx, stderr, logs, start)
	if err != nil {
		return nil, err
	}
	if len(starts) == 0 {
		return nil, fmt.Errorf("topic %s has no partition %d; it has %s", logs.topic, o.partition, partitionRange(logs.begin))
	}
	for p, from := range starts {
		first, last := logs.begin[p].Offset, logs.end[p].Offset
		isOutOfRange := from < first || from > last
		if start.kind == atOffset && isOutOfRange {
			return nil, fmt.Errorf("partition %d of %s has offsets %d to %d: %d is out of range", p, logs.topic, first, last, from)
		}
	}
	return starts, nil
}

// spans adds the ends to the starts of a topic's partitions.
func (o consumeOptions) spans(ctx context.Context, stderr io.Writer, logs topicOffsets, starts map[int32]int64, end bound) (map[int32]span, error) {
	ends, err := o.offsetsAt(ctx, stderr, logs, end)
	if err != nil {
		return nil, err
	}
	spans := map[int32]span{}
	for p, from := range starts {
		spans[p] = span{from, min(ends[p], logs.readable[p].Offset)}
	}
	err = o.narrowToTail(ctx, logs.topic, spans, logs.begin)
	if err != nil || o.until == "" {
		return spans, err
	}
	if end.kind == atOffset {
		place, _ := request.ParsePlace(o.until, time.Time{}) // bounds has accepted it
		for p := range starts {
			if err := place.Check(logs.end[p].Offset); err != nil {
				return nil, cmdline.Usagef("--until %w", err)
			}
		}
	}
	for p, s := range spans {
		readable := logs.readable[p].Offset
		if o.exitAtEnd || ends[p] <= max(readable, starts[p]) {
			continue
		}
		// The rest has yet to be written, or is behind an open transaction.
		fmt.Fprintf(stderr, "note: %s-%d can be read up to offset %d; waiting for it to reach %d\n", logs.topic, p, readable, ends[p])
		spans[p] = span{max(s.from, starts[p]), ends[p]}
	}
	return spans, nil
}

// allSpans returns what is to be read in all topics. With an end, it omits the empty spans.
func (o consumeOptions) allSpans(ctx context.Context, stderr io.Writer) (map[topicPartition]span, error) {
	start, end, err := o.bounds(time.Now())
	if err != nil {
		return nil, err
	}
	logs, starts := map[string]topicOffsets{}, map[string]map[int32]int64{}
	for _, topic := range o.topics {
		if logs[topic], err = o.listOffsets(ctx, topic); err != nil {
			return nil, err
		}
		if starts[topic], err = o.starts(ctx, stderr, logs[topic], start); err != nil {
			return nil, err
		}
	}
	if err := o.awaitEnd(ctx, stderr, end); err != nil {
		return nil, err
	}
	all := map[topicPartition]span{}
	for _, topic := range o.topics {
		if end.kind == atTime { // the logs may have grown meanwhile
			if logs[topic], err = o.listOffsets(ctx, topic); err != nil {
				return nil, err
			}
		}
		spans, err := o.spans(ctx, stderr, logs[topic], starts[topic], end)
		if err != nil {
			return nil, err
		}
		for p, s := range spans {
			if !o.hasEnd() || s.from < s.end {
				all[topicPartition{topic, p}] = s
			}
		}
	}
	return all, nil
}
