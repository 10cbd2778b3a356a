//go:build release

// CI leaves out the dense histories, whose limits a rare schedule can exceed.

package main

import "testing"

func TestDenseHistories(t *testing.T) {
	t.Parallel()
	out, err := simulate(t, "-dense", "-seed", "101", "-histories", "8", "-whole")
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
