package main

import (
	"testing"
	"time"
)

func TestSecondHolderOfTheLockIsFound(t *testing.T) {
	var l lock
	for _, step := range []struct{ session, second, rival int64 }{{1, 10, 0}, {1, 11, 0}, {2, 14, 1}, {2, 15, 0}, {1, 16, 2}} {
		at := time.Unix(step.second, 0)
		got := l.confirm(step.session, at, at)
		if got != step.rival {
			t.Errorf("%+v: the rival is %d", step, got)
		}
	}
}
