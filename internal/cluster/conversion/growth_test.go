package conversion

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestGrowthIsACloseUpperBound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const segmentOffsets, mostGrowth = 10, 1000
		grown := make([]int64, rapid.IntRange(1, 5*maxSteps).Draw(t, "segments"))
		var g Growth
		for i := range grown {
			grown[i] = rapid.Int64Range(0, mostGrowth).Draw(t, "growth")
			earlier, copied := g, slices.Clone(g)
			g = g.With(Span{id.Offset(i * segmentOffsets), id.Offset((i + 1) * segmentOffsets), grown[i]})
			if !slices.Equal(earlier, copied) || len(g) > maxSteps {
				t.Fatalf("%v became %v, and the result is %v", copied, earlier, g)
			}
		}
		var want int64
		for i, bytes := range slices.Backward(grown) {
			want += bytes
			got := g.From(id.Offset(i * segmentOffsets))
			if got < want || got > want+2*g.From(0)/maxSteps {
				t.Fatalf("from segment %d: %d, want about %d", i, got, want)
			}
		}
		if g.From(0) != want || g.From(g.End()) != 0 {
			t.Fatalf("%v does not fall from %d to 0", g, want)
		}
	})
}

func TestChangesOfGrowth(t *testing.T) {
	g := Growth{{10, 100}, {20, 200}}
	for name, c := range map[string]struct{ got, want Growth }{
		"repeated span":           {g.With(Span{10, 20, 200}), g},
		"overlapping span":        {g.With(Span{15, 25, 60}), Growth{{10, 100}, {20, 200}, {25, 30}}},
		"span after a gap":        {g.With(Span{30, 40, 60}), Growth{{10, 100}, {20, 200}, {40, 60}}},
		"shrunk records":          {g.With(Span{20, 30, -5}), Growth{{10, 100}, {20, 200}, {30, 0}}},
		"empty span":              {g.With(Span{30, 30, 5}), g},
		"partly deleted step":     {g.Retained(9), g},
		"deleted step":            {g.Retained(10), g[1:]},
		"all deleted":             {g.Retained(20), nil},
		"truncated beyond":        {g.Truncated(21), g},
		"capped":                  {g.Capped(250), Growth{{10, 50}, {20, 200}}},
		"truncated within a step": {g.Truncated(15), Growth{{10, 100}, {15, 200}}},
		"truncated after a step":  {g.Truncated(10), g[:1]},
		"emptied":                 {g.Truncated(0), nil},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestMaxCoversBothAndAddsNothing(t *testing.T) {
	rolled := func(every id.Offset) (g Growth) {
		for from := id.Offset(0); from < 1000; from += every {
			to := min(from+every, 1000)
			g = g.With(Span{from, to, 44 * int64(to-from)})
		}
		return g
	}
	for every := id.Offset(1); every < 1000; every += 37 {
		a, b := rolled(every), rolled(70)
		both := a.Max(b)
		for offset := range id.Offset(1001) {
			if want := max(a.From(offset), b.From(offset)); both.From(offset) < want {
				t.Fatalf("segments of %d: %d bytes from offset %d on, want at least %d", every, both.From(offset), offset, want)
			}
		}
		if both.From(0) != 44_000 || len(both) > maxSteps || !both.Covers(a) || !both.Covers(b) {
			t.Fatalf("segments of %d: %v", every, both)
		}
	}
}
