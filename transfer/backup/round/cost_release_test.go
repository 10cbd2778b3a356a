//go:build release

// CI leaves out tests that print the table of a benchmark.

package round

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"
)

var costDuration = flag.Duration("cost", 0, "simulated duration of each workload in TestCostBenchmark")

// TestCostBenchmark prints the table of bench/BACKUP.md.
func TestCostBenchmark(t *testing.T) {
	if *costDuration == 0 {
		t.Skip("run `make bench-backup`")
	}
	each := func(partitions, rate int) []int { return slices.Repeat([]int{rate}, partitions) }
	fmt.Println("| Partitions × bytes per minute | Interval | Uploaded | Retained | PUTs per hour |\n|---|---:|---:|---:|---:|")
	for _, w := range []costWorkload{
		{"1 × 10 kB", each(1, 10e3), time.Minute},
		{"20 × 10 kB", each(20, 10e3), time.Minute},
		{"4 × 100 kB", each(4, 100e3), time.Minute},
		{"1 × 1 MB", each(1, 1e6), time.Minute},
		{"1 × 10 MB", each(1, 10e6), time.Minute},
		{"2 × 100 kB, 2 × 10 kB and 2 × 1 kB", slices.Concat(each(2, 100e3), each(2, 10e3), each(2, 1e3)), time.Minute},
		{"20 × 10 kB", each(20, 10e3), 15 * time.Minute},
		{"20 × 10 kB", each(20, 10e3), time.Hour},
		{"20 × 1 kB", each(20, 1e3), time.Minute},
	} {
		c := w.measure(t, *costDuration)
		fmt.Printf("| %s | %.0f min | %.2f | %.2f | %.0f |\n", w.name, w.interval.Minutes(), c.uploaded, c.retained, c.putsPerHour)
	}
}
