package main

import (
	"slices"
	"testing"
)

func TestLinesAreJoinedAcrossWrites(t *testing.T) {
	var got []string
	w := &lineWriter{handle: func(line []byte) { got = append(got, string(line)) }}
	for _, part := range []string{"a\nb", "c", "\nd\ne"} {
		if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
			t.Fatalf("Write(%q) = %d, %v", part, n, err)
		}
	}
	if want := []string{"a\n", "bc\n", "d\n"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
