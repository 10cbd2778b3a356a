package admin

import (
	"context"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Only one collection runs at a time, and each scrape gets one that started after its request.
func TestCollectionsAreSerialized(t *testing.T) {
	var asked, gathering atomic.Int64
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "asked"}, func() float64 {
		defer gathering.Add(-1)
		if n := gathering.Add(1); n > 1 {
			t.Errorf("%d concurrent collections", n)
		}
		now := asked.Load()
		for range 10_000 {
			runtime.Gosched()
		}
		return float64(now)
	}))
	c := New(Config{Listen: "127.0.0.1:0", Metrics: reg, Partitions: prometheus.NewRegistry()})
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Stop(context.Background())
	for _, path := range []string{"/metrics", "/metrics?partitions=true"} {
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				gzipped, mine := i%2 == 0, asked.Add(1)
				client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: !gzipped}}
				res, err := client.Get("http://" + c.Addr().String() + path)
				if err != nil {
					t.Error(err)
					return
				}
				defer res.Body.Close()
				text, err := io.ReadAll(res.Body)
				_, value, _ := strings.Cut(string(text), "\nasked ")
				if got, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err != nil || got < mine || res.Uncompressed != gzipped {
					t.Errorf("scrape %d of %s: %q, %v", mine, path, text, err)
				}
			})
		}
		all.Wait()
	}
}
