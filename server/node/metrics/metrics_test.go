package metrics

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// stalledFor returns the argument of NewRegistry for a node whose second disk has a stall of some age.
func stalledFor(age time.Duration) func() map[string]time.Duration {
	return func() map[string]time.Duration { return map[string]time.Duration{"/first": 0, "/second": age} }
}

func TestBlockedCollectorFailsTheScrape(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg, value := NewRegistry(stalledFor(0)), make(chan int)
		reg.MustRegister(newComputedGauge("blocked", "", func() int { return <-value }))
		for range 2 { // the second does not wait
			_, err := reg.Gather()
			if err == nil || !strings.Contains(err.Error(), "no progress") {
				t.Errorf("while blocked: %v", err)
			}
		}
		close(value)
		synctest.Wait()
		got, err := reg.Gather()
		if err != nil || len(got) != 1 {
			t.Errorf("after recovery: %v, %v", got, err)
		}
	})
}

func TestScrapeOmitsACollectorThatAStalledDiskBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg, disk, calls := NewRegistry(stalledFor(time.Second)), make(chan int), make(chan struct{}, 10)
		reg.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "healthy"}),
			newComputedGauge("blocked", "", func() int { calls <- struct{}{}; return <-disk }))
		for range 3 {
			if got, err := reg.Gather(); err != nil || len(got) != 1 || len(calls) != 1 {
				t.Errorf("while blocked: %v, %v, %d blocked calls", got, err, len(calls))
			}
		}
		close(disk)
		synctest.Wait()
		if got, err := reg.Gather(); err != nil || len(got) != 2 {
			t.Errorf("after recovery: %v, %v", got, err)
		}
	})
}

func TestCollectorPanicFailsOnlyTheScrape(t *testing.T) {
	reg := NewRegistry(stalledFor(0))
	reg.MustRegister(newComputedGauge("broken", "", func() int { panic("bad label") }))
	if _, err := reg.Gather(); err == nil || !strings.Contains(err.Error(), "bad label") {
		t.Errorf("got %v", err)
	}
}

// Clients choose their IDs, and must not be able to inflate every scrape.
func TestLongClientIDsAreTruncated(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	m := NewRecorder(reg)
	for _, end := range []string{"a", "b"} {
		m.Request("Produce", 0, strings.Repeat("€", 10000)+end, 0)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	seen := 0.0
	for _, f := range families {
		for _, s := range f.GetMetric() {
			for _, l := range s.GetLabel() {
				if len(l.GetValue()) > 300 {
					t.Errorf("%s: %s has %d bytes", f.GetName(), l.GetName(), len(l.GetValue()))
				}
				if l.GetName() == "client" {
					seen += s.GetCounter().GetValue()
				}
			}
		}
	}
	if seen != 2 {
		t.Errorf("%v requests are counted, want 2", seen)
	}
}
