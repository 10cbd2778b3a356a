package batch

import (
	"slices"
	"testing"
)

func TestSplit(t *testing.T) {
	for name, tc := range map[string]struct{ sizes, wantLengths []int }{
		"empty":          {},
		"many items":     {make([]int, 2*MaxItems+1), []int{MaxItems, MaxItems, 1}},
		"large items":    {[]int{MaxBytes - 1, 1, 1, 2}, []int{2, 2}},
		"oversized item": {[]int{1, MaxBytes + 1, 1}, []int{1, 1, 1}},
	} {
		var joined, lengths []int
		for part := range Split(tc.sizes, func(size int) int { return size }) {
			joined, lengths = append(joined, part...), append(lengths, len(part))
		}
		if !slices.Equal(lengths, tc.wantLengths) || !slices.Equal(joined, tc.sizes) {
			t.Errorf("%s: parts of %v items, want %v", name, lengths, tc.wantLengths)
		}
	}
}
