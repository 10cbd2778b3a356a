package consume

import (
	"testing"
	"time"
)

func TestParseOffset(t *testing.T) {
	for in, want := range map[string]bound{"0": {atOffset, 0}, "12": {atOffset, 12}, "earliest": {kind: atEarliest}, "latest": {kind: atLatest},
		"@1700000000000": {atTime, 1700000000000}, "@2023-11-14T22:13:20Z": {atTime, 1700000000000}} {
		if got, err := parseBound("--offset", in, time.Now()); err != nil || got != want {
			t.Errorf("%s: %v %v", in, got, err)
		}
	}
}
