package zkcompat_test

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// Watching lists each session once, however many of its watches cover the path.
func TestWatching(t *testing.T) {
	s, addr := serve(t, newBackend(t), nil)
	who := map[id.SessionID]string{}
	watcher := func(name string) *rawClient {
		c := session(t, addr)
		who[id.SessionID(c.resp.SessionID)] = name
		return c
	}
	data, children, both, below, twice := watcher("data"), watcher("children"), watcher("persistent"), watcher("recursive"), watcher("twice")
	data.create("/a", "", 0)
	data.create("/a/b", "", 0)
	data.must(jute.OpGetData, &jute.PathWatch{Path: "/a/b", Watch: true})
	children.must(jute.OpGetChildren, &jute.PathWatch{Path: "/a/b", Watch: true})
	both.addWatch("/a/b", persistent)
	below.addWatch("/", recursive)
	twice.addWatch("/a", recursive)
	twice.addWatch("/a/b", persistent)
	watcher("elsewhere").must(jute.OpGetData, &jute.PathWatch{Path: "/a", Watch: true})

	got := s.Watching("/a/b")
	names := func(all []id.SessionID) (out []string) {
		for _, session := range all {
			out = append(out, who[session])
		}
		slices.Sort(out)
		return out
	}
	if got, want := names(got.Data), []string{"data", "persistent", "recursive", "twice"}; !slices.Equal(got, want) {
		t.Errorf("%q watch the node, want %q", got, want)
	}
	if got, want := names(got.Children), []string{"children", "persistent", "twice"}; !slices.Equal(got, want) {
		t.Errorf("%q watch its children, want %q", got, want)
	}
	for session, n := range got.Watches {
		if want := map[string]int{"twice": 2}[who[session]]; n != max(want, 1) {
			t.Errorf("%s has %d watches", who[session], n)
		}
	}
	if len(got.Watches) != len(who) {
		t.Errorf("%d sessions, want %d", len(got.Watches), len(who))
	}
}
