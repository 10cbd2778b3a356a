package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLevelDryRunOnlyReads(t *testing.T) {
	const upgraded = `{"id":1,"live":true,"maxLevel":8}`
	for _, c := range []struct{ brokers, to, want string }{
		{upgraded, "0", "from 6 to 8"},
		{upgraded, "5", "leave the cluster at feature level 6"},
		{upgraded + `,{"id":2,"live":true,"maxLevel":7}`, "0", "from 6 to 7"},
		{upgraded + `,{"id":2,"live":true,"maxLevel":7}`, "8", "broker 2 supports levels up to 7, not 8"},
		{upgraded + `,{"id":2,"maxLevel":7}`, "0", "offline broker 2"},
		{`{"id":1,"waiting":true,"maxLevel":8}`, "0", "from 6 to 8"},
		{`{"id":1,"waiting":true,"maxLevel":12}`, "10", "serves clients only from feature level 11 on"},
		{`{"id":1,"waiting":true,"maxLevel":12}`, "11", "from 6 to 11"},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				t.Errorf("a dry run sent %s %s", r.Method, r.URL)
			}
			fmt.Fprintf(w, `{"level":6,"brokers":[%s]}`, c.brokers)
		}))
		r := run(t, "", "cluster", "level", "--dry-run", "--to", c.to, "-a", node.Listener.Addr().String())
		node.Close()
		if got := fmt.Sprint(r.out, r.failure); !strings.Contains(got, c.want) {
			t.Errorf("%s, --to %s: got %q, want %q", c.brokers, c.to, got, c.want)
		}
	}
}
