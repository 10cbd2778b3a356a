package console

import (
	"net/url"
	"strings"
	"testing"
)

func TestEveryGroupHasAPage(t *testing.T) {
	for _, name := range []string{".", "..", "/", "...", "a/..", "%2E"} {
		n := newNode(t, topic("t", 1), committed(name, "t", 5))
		n.serveStableGroups(name)
		open := serve(t, n, nil)
		path := link("groups", name)
		// Browsers unescape a segment before they decide whether it is a dot segment.
		if segment, _ := url.PathUnescape(strings.TrimPrefix(path, "/groups/")); segment == "." || segment == ".." {
			t.Errorf("a browser would resolve %s", path)
		}
		assertPage(t, "the list", open("/groups", ""), 200, `href="`+path+`"`)
		assertPage(t, path, open(path, ""), 200, "<h1>"+name+"</h1>")
	}
}
