package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// result holds the data of the final report.
type result struct {
	totals
	produced produceSummary
	took     time.Duration
	shares   string
	faults   []error

	interrupted, others int
}

func (r result) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	row := func(name string, value any) { fmt.Fprintf(w, "%s\t%v\t\n", name, value) }
	fmt.Fprintln(out)
	row("lines sent", display.Thousands(r.sent))
	row("lines acked", display.Thousands(r.acked))
	row("lines received", display.Thousands(r.received))
	row("lost (acked and not received)", display.Thousands(r.lost))
	row("keys at two offsets", display.Thousands(r.keysTwice))
	row("corrupt or never sent", display.Thousands(r.corrupt+r.unknownRecords+r.contradictory))
	row("redelivered (same offset)", display.Thousands(r.redelivered))
	row("longest produce stall", fmt.Sprintf("%.3f s", r.produced.LongestStallSeconds))
	rate := int64(float64(r.produced.Acked) / max(r.produced.Seconds, 0.001))
	row("produce", fmt.Sprintf("%.1f s, %s lines/s", r.produced.Seconds, display.Thousands(rate)))
	for i, n := range r.members {
		row(fmt.Sprintf("received by m%d", i+1), display.Thousands(n))
	}
	row("partitions per member", r.shares)
	row("other consumers interrupted (by replacing one)", fmt.Sprintf("%d of %d", r.interrupted, r.others))
	row("total time", r.took.Round(100*time.Millisecond))
	w.Flush()
	if r.firstFault != "" {
		fmt.Fprintf(out, "first violation: %s\n", r.firstFault)
	}
	for _, err := range r.faults {
		fmt.Fprintf(out, "error: %v\n", err)
	}
}
