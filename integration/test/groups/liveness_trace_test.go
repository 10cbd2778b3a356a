package groups

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// produceEvery is the interval between two records of a partition.
const produceEvery = 200 * time.Millisecond

// commitEvery is the interval between two commits of a member.
const commitEvery = time.Second

type partition struct {
	Topic  string
	Number int32
}

// stream is a partition as one reader, a group or a simple consumer, receives it.
type stream struct {
	Reader string
	partition
}

func (s stream) String() string { return fmt.Sprintf("%s, %s-%d", s.Reader, s.Topic, s.Number) }

// trace is what the clients observed during one schedule on one system. Times count from its start.
type trace struct {
	Windows     []window
	Deliveries  []delivery // in order of time
	Failures    []failure
	Rebalances  []time.Duration // when a member of a fleet began one
	LostCommits []string        // acknowledged commits that did not read back
}

// window is the time from one step to the next.
type window struct {
	step
	From, To time.Duration
	Written  []partition // that exist at its end
	Mixed    bool        // the group had KafkaConsumers in it
}

type delivery struct {
	stream
	Member int
	Offset int64
	At     time.Duration
}

// failure is a rebalance attempt that failed.
type failure struct {
	Reader string
	At     time.Duration
}

// outcome is what became of one stream. The zero value is a stream that was never read.
type outcome struct {
	progress   []time.Duration // when records arrived for the first time
	duplicates int
	skipped    int // between records that were received
	lateStart  int // skipped before the first record of a partition created during the schedule
}

func (t *trace) outcomes() map[stream]outcome {
	start := t.Windows[0].From
	all, seen := map[stream]outcome{}, map[stream]map[int64]bool{}
	for _, d := range t.Deliveries {
		if seen[d.stream] == nil {
			seen[d.stream] = map[int64]bool{}
		}
		o := all[d.stream]
		if !seen[d.stream][d.Offset] {
			o.progress = append(o.progress, d.At)
		} else if d.At >= start {
			o.duplicates++
		}
		all[d.stream], seen[d.stream][d.Offset] = o, true
	}
	for s, o := range all {
		offsets := slices.Sorted(maps.Keys(seen[s]))
		o.skipped = int(offsets[len(offsets)-1]-offsets[0]) + 1 - len(offsets)
		if o.progress[0] >= start {
			o.lateStart = int(offsets[0])
		}
		all[s] = o
	}
	return all
}

// pause returns the longest part of a window without a new record.
func (o outcome) pause(w window) (longest time.Duration) {
	last := w.From
	for _, at := range o.progress {
		if at > w.From && at < w.To {
			longest, last = max(longest, at-last), at
		}
	}
	return max(longest, w.To-last)
}

// streamsOf returns the streams that were read on either system, in order.
func streamsOf(a, b map[stream]outcome) []stream {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return slices.SortedFunc(maps.Keys(all), func(a, b stream) int { return cmp.Compare(a.String(), b.String()) })
}
