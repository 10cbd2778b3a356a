package cli

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/internal/output"
)

// position is the target of a reset or trim in one partition.
type position struct {
	kadm.ListedOffset
	start, end int64
	clamped    string // why Offset is not the requested position; empty if it is
}

// moveTo sets the offset, within the partition's range.
func (p *position) moveTo(offset int64) {
	p.Offset, p.clamped = min(max(offset, p.start), p.end), ""
	if offset > p.end {
		p.clamped = fmt.Sprintf("offset %d is beyond the end; using the end offset %d", offset, p.end)
	} else if offset < p.start {
		p.clamped = fmt.Sprintf("offset %d is before the start; using the start offset %d", offset, p.start)
	}
}

// checkTime marks the position as clamped if no record is as new as the requested time.
func (p *position) checkTime(requested time.Time) {
	when := requested.Format(time.RFC3339)
	switch {
	case p.Offset < p.end:
	case requested.After(time.Now()):
		p.clamped = fmt.Sprintf("%s is in the future; using the end offset %d", when, p.end)
	case p.start < p.end:
		p.clamped = fmt.Sprintf("all records are older than %s; using the end offset %d", when, p.end)
	}
}

// warnClamped reports each clamped position, and a value of --to that looks like a mistyped time.
func warnClamped(out *output.Printer, where []position, to string) {
	beyond := false
	for _, p := range where {
		if p.clamped != "" {
			fmt.Fprintf(out.Stderr, "warning: %s-%d: %s\n", p.Topic, p.Partition, p.clamped)
			beyond = beyond || p.Offset == p.end
		}
	}
	if date, err := time.Parse("20060102", to); err == nil && beyond {
		fmt.Fprintf(out.Stderr, "warning: --to %s is an offset; for the date, use --to %s\n", to, date.Format(time.DateOnly))
	}
}
