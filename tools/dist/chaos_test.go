package main

import "testing"

func TestChaosDownloadHasItsExamplesAndScripts(t *testing.T) {
	entries, err := chaosEntries("../..")
	if err != nil {
		t.Fatal(err)
	}
	modes := map[string]int64{}
	for _, e := range entries {
		modes[e.name] = e.mode
	}
	for name, want := range map[string]int64{"tools/fetch.sh": 0o755, "integration/chaos/comparisons/client": 0o755, "integration/chaos/examples/orders.jsonl": 0o644} {
		if modes[name] != want {
			t.Errorf("%s has the mode %o, want %o", name, modes[name], want)
		}
	}
}
