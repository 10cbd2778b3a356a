package main

import (
	"slices"
	"testing"
	"time"
)

func TestDiskFaults(t *testing.T) {
	for kind, want := range map[string]struct {
		electable     int
		has0, commits bool // node 0 is in the ISR; the high watermark advances
	}{
		"fill the disk of":            {2, false, true},
		"fill all disks but that of":  {2, true, false},
		"slow all disks with that of": {3, true, true},
	} {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(1, 3)
			w.run(10 * time.Second)
			for range 2 { // syncs become slower than the configured lag limit
				w.inject(fault{kind: kind, lasts: time.Minute, late: lagMax * 2 / 3})
				w.run(w.now + 10*time.Second)
			}
			before := slices.Clone(w.rules.highWatermarks)
			w.run(w.now + 20*time.Second)
			if w.violation != "" {
				t.Fatal(w.violation)
			}
			for p, row := range w.rules.rows {
				if len(row.ISR)+len(row.Eligible) != want.electable || slices.Contains(row.ISR, 0) != want.has0 {
					t.Errorf("partition %d: ISR %v, eligible %v", p, row.ISR, row.Eligible)
				}
			}
			if commits := !slices.Equal(w.rules.highWatermarks, before); commits != want.commits {
				t.Errorf("high watermarks went from %v to %v", before, w.rules.highWatermarks)
			}
		})
	}
}
