package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/bench/rig/measure"
)

// table is a section of the results page.
type table struct{ strings.Builder }

func newTable(title string, columns ...string) *table {
	t := &table{}
	fmt.Fprintf(t, "\n### %s\n\n| %s |\n|%s\n", title, strings.Join(columns, " | "), strings.Repeat("---|", len(columns)))
	return t
}

func (t *table) row(format string, cells ...any) {
	fmt.Fprintf(t, "| %s |\n", fmt.Sprintf(format, cells...))
}

func latency(percentile float64) func(result) float64 {
	return func(r result) float64 { return r.records.sorted().ms(percentile) }
}

// ratio formats the ratio of a figure over all rounds, and its range over the single rounds.
func ratio(own, base []result, figure func(result) float64) string {
	if isBaseline := &own[0] == &base[0]; isBaseline {
		return "1"
	}
	var each []float64
	for i := range own {
		each = append(each, figure(own[i])/figure(base[i]))
	}
	return fmt.Sprintf("%.2f (%.2f-%.2f)", figure(pooled(own))/figure(pooled(base)), slices.Min(each), slices.Max(each))
}

// describe states the conditions of the run. It probes the disk before any cluster has started.
func (b *bench) describe(ctx context.Context) (string, error) {
	setup, err := measure.DescribeSetup(b.bins[0])
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, b.step/4)
	defer cancel()
	syncs, err := probeDisk(ctx, b.dir, time.Now())
	idle := syncs.sorted()
	return fmt.Sprintf("%s Load: %d records/s, %d MiB segments. On the idle machine the disk probe takes %.1f ms at p50 and %.1f ms at p99.\n",
		setup, b.rate, b.segmentMiB, idle.ms(50), idle.ms(99)), err
}
