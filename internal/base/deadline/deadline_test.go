package deadline

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestQueueMatchesAScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q Queue[int]
		model := map[int]time.Duration{}
		for range 100 {
			key, at := rapid.IntRange(0, 15).Draw(t, "key"), time.Duration(rapid.IntRange(0, 20).Draw(t, "at"))
			switch rapid.IntRange(0, 3).Draw(t, "operation") {
			case 0:
				q.Set(key, at)
				model[key] = at
			case 1:
				q.Advance(key, at)
				if old, ok := model[key]; !ok || at < old {
					model[key] = at
				}
			case 2:
				q.Set(key, Never)
				delete(model, key)
			case 3:
				want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(k int) bool { return model[k] > at })
				slices.SortStableFunc(want, func(a, b int) int { return cmp.Compare(model[a], model[b]) })
				want = want[:min(len(want), 3)]
				slices.Sort(want)
				if got := q.TakeDue(at, 3); !slices.Equal(got, want) {
					t.Fatalf("due at %d: %v, want %v", at, got, want)
				}
				for _, k := range want {
					delete(model, k)
				}
			}
			if want := slices.Min(append(slices.Collect(maps.Values(model)), Never)); q.Next() != want {
				t.Fatalf("next deadline %d, want %d", q.Next(), want)
			}
		}
	})
}
