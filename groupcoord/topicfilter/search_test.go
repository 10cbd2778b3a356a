package topicfilter

import (
	"strings"
	"testing"
)

// A Search accepts names much longer than topics. Their cost must not affect the shared Filter.
func TestSearchKeepsNothing(t *testing.T) {
	const text = "copier-.*"
	long := "copier-" + strings.Repeat("a", 32_000)
	s, err := NewSearch(text)
	if err != nil {
		t.Fatal(err)
	}
	if !s.Match("copier-1") || !s.Match(long) || s.Match("mover-1") || s.Err() != nil {
		t.Errorf("%q matched incorrectly: %v", text, s.Err())
	}
	if err := Check(text, All); err != nil {
		t.Errorf("the shared Filter for %q fails: %v", text, err)
	}
	s, err = NewSearch("(.*a.{900})*")
	if err != nil {
		t.Fatal(err)
	}
	s.left = 1 << 20 // else it takes seconds
	s.Match(long)
	if s.Err() == nil {
		t.Error("a pathological expression did not exceed the budget")
	}
}
