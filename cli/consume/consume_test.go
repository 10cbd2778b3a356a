package consume

import "testing"

func TestParseOffset(t *testing.T) {
	for in, want := range map[string]startAt{"0": {'n', 0}, "12": {'n', 12}, "earliest": {kind: 'e'}, "latest": {kind: 'l'},
		"@1700000000000": {'t', 1700000000000}, "@2023-11-14T22:13:20Z": {'t', 1700000000000}} {
		if got, err := parseOffset(in); err != nil || got != want {
			t.Errorf("%s: %v %v", in, got, err)
		}
	}
}
