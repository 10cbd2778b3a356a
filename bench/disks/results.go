//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"
)

// sample is an operation that was due at a time since the start of its round.
type sample struct{ due, took time.Duration }

type samples []sample

func (s samples) percentile(p int) time.Duration {
	sorted := make([]time.Duration, max(len(s), 1))
	for i := range s {
		sorted[i] = s[i].took
	}
	slices.Sort(sorted)
	return sorted[len(s)*p/100]
}

func (s samples) String() string {
	if len(s) == 0 {
		return "none"
	}
	return fmt.Sprintf("%.0f / %.0f", ms(s.percentile(50)), ms(s.percentile(99)))
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }

const tableHead = "| Load | System | MB/s | Delivery | `acks=all` | Commit | Old data, MB/s | Disk busy | Cores |\n|---|---|--:|--:|--:|--:|--:|--:|--:|\n"

// print adds a row to the table. Latencies are p50 / p99 in milliseconds.
func (r *round) print(system string) {
	seconds := (r.to - r.from).Seconds()
	perSecond := func(records int) float64 { return float64(records) * recordSize / 1e6 / seconds }
	delivery := r.delivery.String()
	if len(r.delivery) < r.expected() {
		delivery = "falls behind"
	}
	fmt.Printf("| %s | %s | %.0f | %s | %v | %v | %.0f | %.0f%% | %.2f |\n", r.name, system, perSecond(r.arrived), delivery,
		r.sends, r.commits, perSecond(r.readOld), 100*r.busy.Seconds()/seconds, r.cpu.Seconds()/seconds)
}

// explain prints details that help to find the cause of a result.
func (r *round) explain(ctx context.Context, bin string) {
	for _, s := range []samples{r.delivery, r.sends, r.commits} {
		highest := make([]float64, (r.to-r.from+time.Second-1)/time.Second)
		for _, one := range s {
			second := (one.due - r.from) / time.Second
			highest[second] = max(highest[second], ms(one.took))
		}
		fmt.Fprintf(os.Stderr, "  %.0f\n", highest)
	}
	if r.cluster.Admin != nil {
		doctor := exec.CommandContext(ctx, bin, "cluster", "doctor", "-a", r.cluster.Admin[0])
		doctor.Stdout, doctor.Stderr = os.Stderr, os.Stderr
		_ = doctor.Run() // it fails if it has findings
	}
}
