package raftmeta

import (
	"bytes"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// writer proposes one command at a time. away is its mean pause between a result and its next command.
type writer struct {
	away        time.Duration
	independent bool // the pauses are exponential instead of nearly constant
}

func writers(n int, w writer) (all []writer) {
	for range n {
		all = append(all, w)
	}
	return all
}

// meanLatencies runs writers against a combiner in virtual time, and returns how long each waited for a result on
// average, as a multiple of an entry's latency.
func meanLatencies(t *testing.T, entry time.Duration, gathers bool, all []writer) []float64 {
	latencies := make([]float64, len(all))
	synctest.Test(t, func(t *testing.T) {
		c := newCombiner()
		if !gathers {
			c.gathering.skip = math.MaxInt
		}
		c.apply = func(data []byte) ([]state.Settled, error) {
			time.Sleep(entry)
			return make([]state.Settled, bytes.Count(data, tickChunk)), nil
		}
		c.clock = func() (time.Duration, time.Time) { return 0, time.Time{} }
		c.term = func() uint64 { return 1 }
		stop := make(chan struct{})
		var running, writing sync.WaitGroup
		running.Go(func() { c.run(stop, time.Hour) })
		end := time.Now().Add(2000 * entry)
		for i, w := range all {
			writing.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(i)))
				done := make(chan struct{}, 1)
				var waited time.Duration
				commands := 0
				for ; time.Now().Before(end); commands++ {
					factor := 0.9 + random.Float64()/5
					if w.independent {
						factor = random.ExpFloat64()
					}
					time.Sleep(time.Duration(factor * float64(w.away)))
					began := time.Now()
					err := c.submit(t.Context(), nil, chunk{data: tickChunk, count: 1, done: func([]state.Settled, error) { done <- struct{}{} }})
					if err != nil {
						t.Error(err)
						return
					}
					<-done
					waited += time.Since(began)
				}
				latencies[i] = float64(waited) / float64(commands) / float64(entry)
			})
		}
		writing.Wait()
		close(stop)
		running.Wait()
	})
	return latencies
}

func mean(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

func TestFewLoopsShareSlowEntries(t *testing.T) {
	loop := writer{away: 500 * time.Microsecond}
	for _, tc := range []struct {
		name        string
		entry       time.Duration
		loops       int
		least, most float64 // entries for which a command waits
	}{
		{"two loops", slowEntry, 2, 1, 1.1},
		{"three loops on a spinning disk", 10 * time.Millisecond, 3, 1, 1.1},
		{"twelve loops", 5 * time.Millisecond, 12, 1, 1.2},
		{"a single loop", 5 * time.Millisecond, 1, 1, 1},
		{"a fast disk", slowEntry - 1, 2, 1.8, 2},
	} {
		if got := mean(meanLatencies(t, tc.entry, true, writers(tc.loops, loop))); got < tc.least || got > tc.most {
			t.Errorf("%s: a command waits for %.2f entries, want %v to %v", tc.name, got, tc.least, tc.most)
		}
	}
}

func TestGatheringDoesNotDelayOtherWriters(t *testing.T) {
	const entry = 5 * time.Millisecond
	tight := writers(1, writer{away: 100 * time.Microsecond})
	for name, all := range map[string][]writer{
		"independent writers":                  writers(50, writer{away: 100 * time.Millisecond, independent: true}),
		"rare independent writers":             writers(20, writer{away: 300 * time.Millisecond, independent: true}),
		"distant loops":                        writers(3, writer{away: 10 * time.Millisecond}),
		"a loop beside a slower one":           append(writers(1, writer{away: 3500 * time.Microsecond}), tight...),
		"a loop beside a much slower one":      append(writers(1, writer{away: 8 * time.Millisecond}), tight...),
		"a loop beside an occasional writer":   append(writers(1, writer{away: 50 * time.Millisecond, independent: true}), tight...),
		"a loop beside many independent peers": append(writers(20, writer{away: 50 * time.Millisecond, independent: true}), tight...),
	} {
		with, without := meanLatencies(t, entry, true, all), meanLatencies(t, entry, false, all)
		last := len(all) - 1
		t.Logf("%s: %.2f entries instead of %.2f; the last writer %.2f instead of %.2f", name, mean(with), mean(without), with[last], without[last])
		if mean(with) > 1.05*mean(without) || with[last] > 1.05*without[last] {
			t.Errorf("%s: gathering adds more than 5%% to the latency", name)
		}
	}
}

func TestGatheringBacksOffAndRecovers(t *testing.T) {
	var g gathering
	skipped := func() (n int) {
		for !g.mayWait() {
			n++
		}
		return n
	}
	for _, want := range []int{0, 1, 3, 7, 15, 31, 63, 127, 255, maxGatherPause, maxGatherPause} {
		g.observe(false)
		if got := skipped(); got != want {
			t.Fatalf("skipped %d entries after a wait in vain, want %d", got, want)
		}
	}
	for range 20 {
		g.observe(true)
	}
	g.observe(false)
	if got := skipped(); got != 0 {
		t.Errorf("skipped %d entries after one wait in vain among successful ones", got)
	}
}

func TestManyQueuedCommandsDoNotWaitForTheProposersOfASmallEntry(t *testing.T) {
	const count = 4
	for queued, want := range map[int]time.Duration{lingerMinCommands - count - 1: maxLinger, lingerMinCommands - count: 0} {
		synctest.Test(t, func(t *testing.T) {
			c := newCombiner()
			c.count = queued
			began := time.Now()
			c.linger(nil, count, slowEntry)
			if waited := time.Since(began); waited != want {
				t.Errorf("%d queued commands waited for %v, want %v", queued, waited, want)
			}
		})
	}
}
