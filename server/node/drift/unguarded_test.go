package drift

import "testing"

func TestUnguardedNodes(t *testing.T) {
	guarded, unguarded := Values{keyAuthorizer: isSet, keySetACL: "true"}, Values{keyAuthorizer: "", keySetACL: "true"}
	for name, c := range map[string]struct {
		first, second Member
		want          int
	}{
		"a ZooKeeper host":            {Member{1, false, guarded}, Member{2, true, unguarded}, 1},
		"it has the authorizer":       {Member{1, false, guarded}, Member{2, true, guarded}, 0},
		"its port is closed":          {Member{1, false, guarded}, Member{2, true, Values{keyAuthorizer: ""}}, 0},
		"it does not respond":         {Member{1, false, guarded}, Member{2, true, nil}, 0},
		"the brokers have none":       {Member{1, false, unguarded}, Member{2, true, unguarded}, 0},
		"only a controller has one":   {Member{1, true, guarded}, Member{2, true, unguarded}, 0},
		"a rolling change of brokers": {Member{1, false, guarded}, Member{2, false, unguarded}, 0},
	} {
		if got := Unguarded([]Member{c.first, c.second}); len(got) != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
