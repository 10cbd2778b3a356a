package main

import (
	"fmt"
	"testing"
	"time"
)

// rising returns a round of one second, in which the latency grows by a step with each millisecond.
func rising(step time.Duration) result {
	r := result{length: time.Second}
	for i := range time.Duration(1000) {
		r.records = append(r.records, sample{i * time.Millisecond, (i + 1) * step})
	}
	r.disk = r.records
	return r
}

func TestPercentiles(t *testing.T) {
	fast, slow := rising(time.Millisecond), rising(2*time.Millisecond)
	for percentile, want := range map[float64]float64{0: 1, 50: 500, 99: 990, 99.9: 999, 100: 1000} {
		if got := latency(percentile)(fast); got != want {
			t.Errorf("p%v is %v, want %v", percentile, got, want)
		}
	}
	both := pooled([]result{fast, slow}).records
	if got := fmt.Sprint(both.perSecond(99), both.window(time.Second, time.Second/2).perSecond(100)); got != "[990 1980] [1000]" {
		t.Errorf("by second: %s", got)
	}
	if got := ratio([]result{fast, slow}, []result{slow, slow}, latency(99)); got != "0.99 (0.50-1.00)" {
		t.Errorf("the ratio is %s; the slow round should dominate the tail", got)
	}
}

func TestSearchBracketsTheLimit(t *testing.T) {
	for _, limit := range []int{50, 125, 999, 1000, 1500, 70_000} {
		passed, failed, err := search(1000, func(rate int) (bool, error) { return rate <= limit, nil })
		tight := failed*5 <= passed*6 || limit < 125 && passed == 0
		if err != nil || passed > limit || failed <= limit || !tight {
			t.Errorf("limit %d: %d passed and %d failed, %v", limit, passed, failed, err)
		}
	}
}
