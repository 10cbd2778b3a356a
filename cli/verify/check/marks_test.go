package check

import (
	"fmt"
	"testing"
)

func TestDecreasingHighWatermarkIsDetected(t *testing.T) {
	m := Marks{Name: "high watermark"}
	var faults []Fault
	for _, at := range []Place{{"t", 0, 5}, {"t", 1, 2}, {"u", 0, 1}, {"t", 0, 5}, {"t", 0, 4}, {"t", 0, 4}, {"t", 1, 3}} {
		if f, ok := m.Told(at); !ok {
			faults = append(faults, f)
		}
	}
	if got := fmt.Sprint(faults); got != "[mark fell: the high watermark of t-0 was 5, and then 4]" {
		t.Error(got)
	}
}

func TestBelowEnds(t *testing.T) {
	if got := BelowEnds(numbered(10), numbered(7)); fmt.Sprint(got) != fmt.Sprint(numbered(7)) {
		t.Error(got)
	}
}
