package conversion

import (
	"math"
	"testing"
)

func TestRatioScalesALimit(t *testing.T) {
	ratio := Ratio{Kafka: 1000, Converted: 1550}
	published := Ratio{Kafka: 1000, Converted: 1550, Published: true}
	withExcess := Ratio{Kafka: 1000, Converted: 200_000, Published: true}
	for name, c := range map[string]struct {
		ratio Ratio
		limit int64
		own   bool
		want  int64
	}{
		"no ratio":                   {Ratio{}, 1000, true, 1000},
		"a ratio that shrinks":       {Ratio{Kafka: 10, Converted: 9}, 1000, true, 1000},
		"unlimited":                  {ratio, -1, true, -1},
		"zero":                       {ratio, 0, true, 0},
		"Kafka's limit":              {ratio, 1000, true, 1550},
		"raised":                     {ratio, 10_000, true, 15_500},
		"lowered":                    {ratio, 101, false, 157},
		"unlimited in Kafka 0.8":     {ratio, math.MaxInt64, true, math.MaxInt64},
		"published, Kafka's limit":   {published, 1000, true, 1550},
		"published and adopted":      {published, 1550, true, 1550},
		"published and rounded down": {published, 1500, true, 1550},
		"published and rounded up":   {published, 1600, true, 1600},
		"published and lowered":      {published, 100, true, 155},
		"published, inherited":       {published, 10_000, false, 15_500},
		"excess, Kafka's limit":      {withExcess, 1000, false, 200_000},
		"excess, raised":             {withExcess, 1_000_000, false, 3_000_000},
	} {
		if got := c.ratio.Scale(c.limit, c.own); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
