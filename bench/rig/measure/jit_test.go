package measure

import (
	"errors"
	"testing"
)

func TestMeasureRepeatsUntilThePeerIsWarm(t *testing.T) {
	failure := errors.New("the peer stopped")
	for name, c := range map[string]struct {
		shares   []float64
		err      error
		attempts int
	}{
		"warm at once": {[]float64{0.09}, nil, 1},
		"warm later":   {[]float64{0.1, 0.02}, nil, 2},
		"never warm":   {[]float64{0.4, 0.3, 0.2, 0.2}, nil, 3},
		"failed":       {[]float64{0.4}, failure, 1},
	} {
		made := 0
		err := UntilJITWarm(func() (float64, error) {
			made++
			return c.shares[made-1], c.err
		})
		if made != c.attempts || !errors.Is(err, c.err) {
			t.Errorf("%s: got %d attempts and %v, want %d and %v", name, made, err, c.attempts, c.err)
		}
	}
}
