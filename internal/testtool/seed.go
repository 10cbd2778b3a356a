package testtool

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Seed is another one at each call, but in CI always the same: there a test judges a change, and does not look for rare histories.
func Seed(t testing.TB) uint64 {
	t.Helper()
	if os.Getenv("CI") == "true" {
		return replayable(t, 1)
	}
	return FreshSeed(t)
}

// FreshSeed is another one at each call, in CI too.
func FreshSeed(t testing.TB) uint64 {
	t.Helper()
	return replayable(t, rand.Uint64())
}

// replayable logs a seed. BARNABAS_SEED takes its place.
func replayable(t testing.TB, seed uint64) uint64 {
	t.Helper()
	if given := os.Getenv("BARNABAS_SEED"); given != "" {
		var err error
		if seed, err = strconv.ParseUint(given, 10, 64); err != nil {
			t.Fatalf("BARNABAS_SEED=%q is no number: %v", given, err)
		}
	}
	t.Logf("BARNABAS_SEED=%d", seed)
	return seed
}
