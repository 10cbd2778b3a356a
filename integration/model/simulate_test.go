package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestModelHistories uses fixed seeds, so that it does not fail at random. `make simulate MODEL=1` tries new ones.
func TestModelHistories(t *testing.T) {
	const sideBySide = 2
	histories := uint64(16)
	if os.Getenv("BARNABAS_LONG") != "" {
		histories = 190
	}
	if testing.Short() {
		histories = 4
	}
	for first := range uint64(sideBySide) {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			for seed := first; seed < histories; seed += sideBySide {
				if w := draw(seed).play(); w.violation != "" {
					t.Fatalf("%s\n%s\nto reproduce and shrink: make simulate MODEL=1 SEED=%d", strings.Join(w.lines[max(0, len(w.lines)-40):], "\n"), w.violation, seed)
				}
			}
		})
	}
}

// A seed reproduces exactly the same events.
func TestSeedReplays(t *testing.T) {
	for seed := range uint64(3) {
		a, b := draw(seed).play(), draw(seed).play()
		if a.events != b.events || !slices.Equal(a.lines, b.lines) || !slices.Equal(a.rules.hashes, b.rules.hashes) {
			t.Fatalf("seed %d: %d events, then %d", seed, a.events, b.events)
		}
	}
}

// An unknown fault number is an error. Ignoring it would make the replay pass misleadingly.
func TestOnlyFaultsOfTheSeedAreChosen(t *testing.T) {
	if h, err := draw(1).chosen("0,2"); err != nil || len(h.faults) != 2 {
		t.Errorf("%v, %v", h.faults, err)
	}
	for _, list := range []string{"999", "0,-1", "kill", "0,"} {
		if _, err := draw(1).chosen(list); err == nil {
			t.Errorf("%s was accepted", list)
		}
	}
}
