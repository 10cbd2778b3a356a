package lagwatch

import (
	"slices"
	"sort"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition"
)

// resolution bounds the length of a merged span to this fraction of its age, and so the error of an age. Any two
// adjacent spans are longer than that after merging, so a year of samples needs under 200.
const resolution = 5

// arrivals remembers when a partition's high watermark passed each offset, by the broker's monotonic clock.
// Records' timestamps play no part: old formats have none, and producers choose them.
type arrivals struct {
	spans []span // ascending in offset and time
	// unseenBelow is the end of the records that may be older than their spans say, because they arrived before the
	// first sample, or while this replica was out of sync.
	unseenBelow id.Offset
	start       id.Offset // where the first span begins
}

// span holds the offsets from the end of the previous span, which samples found between two times in seconds.
type span struct {
	end         id.Offset
	first, last uint32
	epoch       id.LeaderEpoch // of the record below end
}

func secondsOf(d time.Duration) uint32 { return uint32(d / time.Second) }

// add applies a sample of the high watermark and of the leader epoch below it, and forgets the offsets below the log start.
func (a *arrivals) add(now time.Duration, logStart, end id.Offset, epoch id.LeaderEpoch) {
	for len(a.spans) > 0 && a.spans[len(a.spans)-1].end > end { // the log was truncated
		a.spans = a.spans[:len(a.spans)-1]
		a.unseenBelow = end
	}
	deleted := a.find(logStart)
	if deleted > 0 {
		a.start = a.spans[deleted-1].end
		a.spans = slices.Delete(a.spans, 0, deleted)
	}
	if len(a.spans) == 0 {
		a.start = logStart
	}
	if end <= a.begin(len(a.spans)) {
		return
	}
	if len(a.spans) == cap(a.spans) {
		a.merge(secondsOf(now))
	}
	a.spans = append(a.spans, span{end, secondsOf(now), secondsOf(now), epoch})
}

func (a *arrivals) merge(now uint32) {
	kept := a.spans[:min(len(a.spans), 1)]
	for _, s := range a.spans[len(kept):] {
		previous := &kept[len(kept)-1]
		if s.last-previous.first <= (now-s.last)/resolution {
			previous.end, previous.last, previous.epoch = s.end, s.last, s.epoch
		} else {
			kept = append(kept, s)
		}
	}
	a.spans = kept
}

// find returns the index of the span that holds an offset, or len(a.spans).
func (a *arrivals) find(offset id.Offset) int {
	return sort.Search(len(a.spans), func(i int) bool { return a.spans[i].end > offset })
}

func (a *arrivals) begin(i int) id.Offset {
	if i == 0 {
		return a.start
	}
	return a.spans[i-1].end
}

// age returns how long ago an offset arrived, or 0 if no sample has seen it yet.
func (a *arrivals) age(now time.Duration, offset id.Offset) (age time.Duration, isLowerBound bool) {
	i := a.find(offset)
	if i == len(a.spans) {
		return 0, false
	}
	s, begin := a.spans[i], a.begin(i)
	at := float64(s.last)
	isLowerBound = offset < a.unseenBelow
	if !isLowerBound { // assume a steady rate within a merged span
		at -= float64(s.last-s.first) * float64(s.end-offset) / float64(s.end-begin)
	}
	return max(now.Truncate(time.Second)-time.Duration(at)*time.Second, 0), isLowerBound
}

// allSince reports whether no sample before a time has seen any of the records from the log start on.
func (a *arrivals) allSince(at time.Duration, logStart id.Offset) bool {
	if a.unseenBelow > logStart {
		return false
	}
	i := a.find(logStart)
	return i == len(a.spans) || time.Duration(a.spans[i].first+1)*time.Second > at
}

// endsSpan reports whether an offset was the last of the log at some sample.
func (a *arrivals) endsSpan(offset id.Offset) bool {
	i := a.find(offset)
	return i < len(a.spans) && a.spans[i].end == offset+1
}

// around returns what the samples show about the time at. Unlike age, it assumes no rate within a span.
func (a *arrivals) around(now, at time.Duration) partition.Arrivals {
	// earliest is the time of the sample before span i, after which its records arrived.
	earliest := func(i int) time.Duration {
		if i == len(a.spans) {
			return now - sampleInterval
		}
		return time.Duration(a.spans[i].first)*time.Second - sampleInterval
	}
	older := sort.Search(len(a.spans), func(i int) bool { return time.Duration(a.spans[i].last+1)*time.Second > at })
	out := partition.NoArrivals
	out.SampledFrom, out.Early = a.unseenBelow, max(at-earliest(older), 0)
	if older > 0 {
		out.OlderBelow, out.Epoch = a.spans[older-1].end, a.spans[older-1].epoch
	}
	newer := sort.Search(len(a.spans)+1, func(i int) bool { return earliest(i) >= at })
	if newer <= len(a.spans) {
		out.NewerFrom = max(a.begin(newer), a.unseenBelow)
	}
	return out
}
