package console

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// Each node keeps one hour of samples.
const (
	sampleEvery = 10 * time.Second
	samples     = int(time.Hour / sampleEvery)
	// finelySampled is the number of topics and groups at which their sampling rate starts to drop
	// proportionally, to bound memory.
	finelySampled = 200
)

// Subject is a topic or a group. The zero value is the whole node.
type Subject struct{ Topic, Group string }

// Reading is a snapshot of this node's counters for a Subject.
type Reading struct {
	Written, Read int64 // record bytes produced and consumed since startup
	Stored, Lag   int64
}

// Sample is a node's activity since the previous sample.
type Sample struct {
	At            int64 // end of the interval, in units of sampleEvery since the Unix epoch
	For           int64 `json:",omitempty"` // intervals until the next sample; 0 means 1
	Written, Read int64 // record bytes produced and consumed per second
	Stored        int64 // bytes of logs
	Lag           int64 `json:",omitempty"` // of a group, in the partitions that the node leads
}

// History holds a node's samples of the last hour. Samples may be called concurrently with Run.
type History struct {
	mu     sync.Mutex
	tracks map[Subject][]Sample // oldest first

	// Only Run uses these.
	node, subjects readings // baselines of the node's and the subjects' latest samples
	wait           int64    // ticks until topics and groups are sampled again
}

// readings holds the Reading of every subject at one time on the boot clock.
type readings struct {
	of map[Subject]Reading
	at time.Duration
}

// since computes a subject's sample from two readings.
func (r readings) since(before readings, s Subject) Sample {
	is := r.of[s]
	was := before.of[s]
	took := max((r.at - before.at).Seconds(), 1)
	rate := func(more int64) int64 { return int64(float64(max(more, 0)) / took) } // negative if the topic was recreated
	return Sample{Written: rate(is.Written - was.Written), Read: rate(is.Read - was.Read), Stored: is.Stored, Lag: is.Lag}
}

// Run measures until ctx ends.
func (h *History) Run(ctx context.Context, c clock.Clock, measure func() map[Subject]Reading) {
	h.node = readings{measure(), c.Boot()}
	h.subjects = h.node
	beat := clock.NewBeat(c, sampleEvery)
	defer beat.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			beat.Next()
		}
		h.add(c.Now().Unix()/int64(sampleEvery.Seconds()), readings{measure(), c.Boot()})
	}
}

// NeedsGroups reports whether the current measurement must include groups, which are sampled less often
// the more there are. Only Run's measure may call it.
func (h *History) NeedsGroups() bool { return h.wait <= 1 }

// add appends a sample for the whole node, and one for each topic and group if wait has run out. at is in
// units of sampleEvery.
func (h *History) add(at int64, now readings) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tracks == nil {
		h.tracks = map[Subject][]Sample{}
	}
	h.forget(at)
	whole := Sample{At: at}
	for s := range now.of {
		part := now.since(h.node, s)
		whole.Written = whole.Written + part.Written
		whole.Read = whole.Read + part.Read
		whole.Stored = whole.Stored + part.Stored
	}
	h.node, h.tracks[Subject{}] = now, append(h.tracks[Subject{}], whole)
	if h.wait--; h.wait > 0 {
		return
	}
	h.wait = int64(min(1+len(now.of)/finelySampled, samples))
	for s := range now.of {
		part := now.since(h.subjects, s)
		part.At, part.For = at, h.wait
		h.tracks[s] = append(h.tracks[s], part)
	}
	h.subjects = now
	for s := range h.tracks { // this measurement covers every topic and group that still exists
		if _, exists := now.of[s]; !exists && s != (Subject{}) {
			delete(h.tracks, s)
		}
	}
}

// forget drops samples that are an hour old, or in the future after the clock was set back.
func (h *History) forget(now int64) {
	for s, track := range h.tracks {
		h.tracks[s] = slices.DeleteFunc(track, func(x Sample) bool { return x.At <= now-int64(samples) || x.At >= now })
		if len(h.tracks[s]) == 0 {
			delete(h.tracks, s)
		}
	}
}

// Samples returns the last hour's samples, oldest first.
func (h *History) Samples(of Subject) []Sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.tracks[of])
}
