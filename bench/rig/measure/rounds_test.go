package measure

import (
	"testing"
)

func TestWarmUp(t *testing.T) {
	for name, c := range map[string]struct {
		rates, cpus []float64
		want        int // 0: never warm
	}{
		"steady":               {[]float64{100, 101, 99, 100, 100}, []float64{9, 9, 9, 9, 9}, 4},
		"plateau, then faster": {[]float64{100, 100, 100, 150, 150, 140, 150}, []float64{9, 9, 9, 9, 9, 9, 9}, 7},
		"slowly rising":        {[]float64{100, 101, 102, 103, 104, 105, 106}, []float64{9, 9, 9, 9, 9, 9, 9}, 0},
		"only CPU improves":    {[]float64{100, 100, 100, 100, 100}, []float64{9, 8, 7, 6, 5}, 0},
	} {
		i := -1
		n, err := WarmUp(len(c.rates), func() (float64, float64, error) { i++; return c.rates[i], c.cpus[i], nil })
		if (err != nil) != (c.want == 0) || err == nil && n != c.want {
			t.Errorf("%s: %d rounds, error %v; want %d", name, n, err, c.want)
		}
	}
}
