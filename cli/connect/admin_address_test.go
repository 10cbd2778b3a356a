package connect

import "testing"

func TestAdminAddressesWithoutASchemeAreKeptAsGiven(t *testing.T) {
	for _, list := range []string{"proxy", "proxy:", ":8080", "proxy/path", "node:8080,8081", "::1:8080,node:8080"} {
		p := AdminPort{List: list}
		err := p.reduceURLs(false)
		if err != nil || p.List != list {
			t.Errorf("%s: got %q, %v", list, p.List, err)
		}
	}
}
