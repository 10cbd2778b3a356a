package claim

import "testing"

func TestDecide(t *testing.T) {
	ours := Claim{Generation: 2, ClusterID: "a", Owner: "x", Since: 1}
	recovered := Claim{Generation: 2, ClusterID: "a", Owner: "x", Recovery: 9}
	for name, c := range map[string]struct {
		latest, self      Claim
		want              Standing
		generation, since int64
	}{
		"unused prefix":                  {Claim{}, Claim{ClusterID: "a", Owner: "x"}, Claimable, 1, 1},
		"owner":                          {ours, ours, Owned, 0, 0},
		"crash after claiming":           {ours, Claim{ClusterID: "a", Owner: "x"}, Owned, 0, 0},
		"reused cluster ID":              {ours, Claim{ClusterID: "a", Owner: "y"}, Foreign, 0, 0},
		"return to an earlier store":     {ours, Claim{Generation: 3, ClusterID: "a", Owner: "x"}, Claimable, 4, 4},
		"recovered metadata":             {ours, recovered, Claimable, 3, 1},
		"recovered without the token":    {ours, Claim{ClusterID: "a", Owner: "y", Recovery: 9}, Claimable, 3, 1},
		"original of a recovered copy":   {recovered, ours, Foreign, 0, 0},
		"recovered after a take-over":    {Claim{Generation: 3, ClusterID: "a", Owner: "y", TakeOver: true}, recovered, Foreign, 0, 0},
		"crash during a take-over":       {Claim{Generation: 3, ClusterID: "a", Owner: "x", TakeOver: true}, ours, TakingOver, 0, 0},
		"recovered after a reclaim":      {Claim{Generation: 3, ClusterID: "a", Owner: "y", Reclaimed: true}, recovered, Foreign, 0, 0},
		"finished take-over":             {Claim{Generation: 2, ClusterID: "a", Owner: "x", TakeOver: true}, ours, Owned, 0, 0},
		"lost claim":                     {Claim{Generation: 2, ClusterID: "a"}, ours, Claimable, 3, 3},
		"lost claim of a successor":      {Claim{Generation: 3, ClusterID: "a"}, ours, Foreign, 0, 0},
		"another cluster with the token": {Claim{Generation: 2, ClusterID: "b", Owner: "x"}, ours, Foreign, 0, 0},
	} {
		if got, next := Decide(c.latest, c.self); got != c.want || next.Generation != c.generation || next.Since != c.since {
			t.Errorf("%s: got %v and %+v, want %v and generation %d since %d", name, got, next, c.want, c.generation, c.since)
		}
	}
}
