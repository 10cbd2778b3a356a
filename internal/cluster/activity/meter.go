package activity

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// rateWindows are the time constants of Kafka's moving averages.
var rateWindows = [...]time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute}

// Meter counts events, and keeps exponentially weighted averages of their rate.
type Meter struct {
	count atomic.Int64

	mu      sync.Mutex
	ticked  int64         // count at the last tick
	elapsed time.Duration // the sum of all ticks
	rates   [len(rateWindows)]float64
}

// Rates are events per second, as of the last tick.
type Rates struct{ Mean, OneMinute, FiveMinutes, FifteenMinutes float64 }

// Add counts n events.
func (m *Meter) Add(n int64) { m.count.Add(n) }

// Follow takes the count from a counter that is kept elsewhere, and returns its increase. A lower
// total means that the counter has restarted.
func (m *Meter) Follow(total int64) (increase int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	previous := m.count.Swap(total)
	if total < previous {
		m.ticked = 0
		return total
	}
	return total - previous
}

// Count returns the number of events.
func (m *Meter) Count() int64 { return m.count.Load() }

// Rates returns zeros before the first tick.
func (m *Meter) Rates() Rates {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.elapsed == 0 {
		return Rates{}
	}
	return Rates{float64(m.ticked) / m.elapsed.Seconds(), m.rates[0], m.rates[1], m.rates[2]}
}

// tick adds the events of the past interval to the averages. The first tick sets them outright.
func (m *Meter) tick(interval time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	count := m.count.Load()
	rate := float64(count-m.ticked) / interval.Seconds()
	for i, window := range rateWindows {
		weight := 1 - math.Exp(-interval.Seconds()/window.Seconds())
		if m.elapsed == 0 {
			weight = 1
		}
		m.rates[i] += weight * (rate - m.rates[i])
	}
	m.ticked = count
	m.elapsed += interval
}
