package activity

import (
	"math"
	"testing"
	"time"
)

func wantNear(t *testing.T, what string, got, want float64) {
	t.Helper()
	if !(math.Abs(got-want) < 1e-6) {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}

func TestRatesDecayWithTheirWindows(t *testing.T) {
	r := New()
	r.CountTopic("orders", Produces, 500)
	for range 13 { // one busy tick, then an idle minute
		r.Tick(5 * time.Second)
	}
	rates := r.Topics.Get("orders")[Produces].Rates()
	wantNear(t, "the mean", rates.Mean, 500.0/65)
	wantNear(t, "the one-minute rate", rates.OneMinute, 100/math.E)
	wantNear(t, "the 15-minute rate", rates.FifteenMinutes, 100*math.Exp(-1.0/15))
}

func TestTotalSurvivesARecreatedTopic(t *testing.T) {
	r := New()
	for _, total := range []int64{10, 30, 5} {
		r.FollowTopic("orders", BytesIn, total)
	}
	wantNear(t, "the total", float64(r.AllTopics[BytesIn].Count()), 35)
}

func TestOnlyPercentilesForgetOldValues(t *testing.T) {
	var h Histogram
	for _, value := range []float64{30, 10, 20} {
		h.observe(value, 0)
	}
	wantNear(t, "the deviation", h.Summary().StdDev, 10)
	for q, want := range map[float64]float64{0.1: 10, 0.5: 20, 0.625: 25, 0.999: 30} {
		wantNear(t, "a quantile", h.Summary().Quantile(q), want)
	}
	for range sampleSize {
		h.observe(1, 24*time.Hour)
	}
	wantNear(t, "the highest quantile", h.Summary().Quantile(0.999), 1)
	wantNear(t, "the maximum", h.Summary().Max, 30)
}
