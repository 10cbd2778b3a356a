package testtool

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Seed returns a random seed, or a fixed one in CI, where a failure should point to the change
// under test rather than to a rare schedule.
func Seed(t testing.TB) uint64 {
	t.Helper()
	if os.Getenv("CI") == "true" {
		return replayable(t, 1)
	}
	return FreshSeed(t)
}

// FreshSeed returns a random seed, even in CI.
func FreshSeed(t testing.TB) uint64 {
	t.Helper()
	return replayable(t, rand.Uint64())
}

// replayable logs and returns seed, or BARNABAS_SEED if that is set.
func replayable(t testing.TB, seed uint64) uint64 {
	t.Helper()
	if given := os.Getenv("BARNABAS_SEED"); given != "" {
		var err error
		if seed, err = strconv.ParseUint(given, 10, 64); err != nil {
			t.Fatalf("BARNABAS_SEED=%q is not a number: %v", given, err)
		}
	}
	t.Logf("BARNABAS_SEED=%d", seed)
	return seed
}

// Sampled returns how many of its seeds an exhaustive test runs: all, or under -short a tenth and at
// least two. CI does not use -short.
func Sampled(seeds int) uint64 {
	if testing.Short() {
		seeds = min(seeds, max(2, seeds/10))
	}
	return uint64(seeds)
}
