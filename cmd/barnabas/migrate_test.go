package main

import "testing"

func TestByteRate(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "1500": 1500, "50MB": 50e6, "100MiB": 100 << 20, "2 gib/s": 2 << 30, "8k": 8000} {
		if got, err := parseByteRate(text); err != nil || got != want {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "-1", "1.5MB", "fast", "10iB", "99999999999999999999"} {
		if got, err := parseByteRate(text); err == nil {
			t.Errorf("%q was read as %d", text, got)
		}
	}
}

func TestNodesFlag(t *testing.T) {
	if nodes, err := parseNodes([]string{"0@a:1", " 1001@[::1]:7946"}); err != nil || nodes[0] != "a:1" || nodes[1001] != "[::1]:7946" {
		t.Errorf("got %v, %v", nodes, err)
	}
	for _, item := range []string{"a:1", "1@a", "-1@a:1", "1@:1", "1@a:0", "1@a:70000", "0@b:2"} {
		if _, err := parseNodes([]string{"0@a:1", item}); err == nil {
			t.Errorf("%q was accepted", item)
		}
	}
}
