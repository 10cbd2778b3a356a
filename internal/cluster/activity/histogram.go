package activity

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// These are the parameters of Kafka's histograms, whose samples represent about five minutes.
const (
	sampleSize     = 1028
	decayPerSecond = 0.015
)

// Histogram keeps the moments of all values, and a random sample that favours recent ones.
type Histogram struct {
	mu      sync.Mutex
	summary Summary // without StdDev and sorted
	squares float64 // sum of squared deviations from the mean
	sample  reservoir
}

// Summary describes a Histogram. As in Kafka, everything is 0 if it has no values.
type Summary struct {
	Count                  int64
	Min, Max, Mean, StdDev float64
	sorted                 []float64
}

// observe adds a value. now is the age of the Recorder.
func (h *Histogram) observe(value float64, now time.Duration) {
	// This is the logarithm of the forward-decay priority, which itself would overflow.
	next := observation{value, decayPerSecond*now.Seconds() + rand.ExpFloat64()}
	h.mu.Lock()
	defer h.mu.Unlock()
	s := &h.summary
	if s.Count == 0 || value < s.Min {
		s.Min = value
	}
	s.Max = max(s.Max, value)
	s.Count++
	// This is Welford's update of the mean and the squared deviations.
	deviation := value - s.Mean
	s.Mean += deviation / float64(s.Count)
	h.squares += deviation * (value - s.Mean)
	if len(h.sample) < sampleSize {
		heap.Push(&h.sample, next)
	} else if next.priority > h.sample[0].priority {
		h.sample[0] = next
		heap.Fix(&h.sample, 0)
	}
}

func (h *Histogram) observeMillis(took, now time.Duration) {
	h.observe(float64(took)/float64(time.Millisecond), now)
}

// Summary returns a copy of the current state.
func (h *Histogram) Summary() Summary {
	h.mu.Lock()
	s := h.summary
	s.StdDev = math.Sqrt(h.squares / float64(max(s.Count-1, 1)))
	s.sorted = make([]float64, len(h.sample))
	for i, o := range h.sample {
		s.sorted[i] = o.value
	}
	h.mu.Unlock()
	slices.Sort(s.sorted)
	return s
}

// Quantile interpolates between the two nearest values of the sample.
func (s Summary) Quantile(q float64) float64 {
	n := len(s.sorted)
	if n == 0 {
		return 0
	}
	rank, fraction := math.Modf(q * float64(n+1))
	lower := s.sorted[min(max(int(rank), 1), n)-1]
	upper := s.sorted[min(int(rank), n-1)]
	return lower + fraction*(upper-lower)
}

type observation struct{ value, priority float64 }

// reservoir is a heap with the lowest priority first.
type reservoir []observation

func (r reservoir) Len() int           { return len(r) }
func (r reservoir) Less(i, j int) bool { return r[i].priority < r[j].priority }
func (r reservoir) Swap(i, j int)      { r[i], r[j] = r[j], r[i] }
func (r *reservoir) Push(o any)        { *r = append(*r, o.(observation)) }

func (r *reservoir) Pop() any {
	last := (*r)[len(*r)-1]
	*r = (*r)[:len(*r)-1]
	return last
}
