package console

import (
	"slices"
	"strings"
	"testing"
)

func TestTabsLeadToEveryList(t *testing.T) {
	for _, pg := range allPages {
		path := strings.TrimSuffix(strings.TrimPrefix(pg.pattern, "GET "), "{$}")
		if strings.Contains(path, "{") {
			continue
		}
		tabs, pages := navigationAt(path)
		if !slices.ContainsFunc(append(tabs, pages...), func(e entry) bool { return e.Path == path && e.Current }) {
			t.Errorf("no link leads to %s", path)
		}
	}
	open := serve(t, newNode(t), nil)
	assertPage(t, "a section with several pages", open("/limits", ""), 200,
		`<a href="/" aria-current="true">Cluster`, `<a href="/">Overview`, `<a href="/limits" aria-current="page">`, `!href="/rights"`)
	assertPage(t, "a section with one page", open("/groups", ""), 200, `<a href="/groups" aria-current="true">`, `!class="pages"`)
}
