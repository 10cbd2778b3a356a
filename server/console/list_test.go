package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// The query string filters, sorts and paginates a list. Links preserve unrelated parameters.
func TestList(t *testing.T) {
	for _, c := range []struct {
		query, rows, by, earlier, later string
	}{
		{"", "0..99 of 250", "?sort=n", "", "?page=2"},
		{"?page=2", "100..199 of 250", "?sort=n", "?page=1", "?page=3"},
		{"?page=3", "200..249 of 250", "?sort=n", "?page=2", ""},
		{"?page=99", "200..249 of 250", "?sort=n", "?page=2", ""},
		{"?page=-1", "0..99 of 250", "?sort=n", "", "?page=2"},
		{"?sort=n&page=2&path=%2Fa", "149..50 of 250", "?path=%2Fa&sort=n", "?page=1&path=%2Fa&sort=n", "?page=3&path=%2Fa&sort=n"},
		{"?q=ROW+24", "24..249 of 13", "?q=ROW+24&sort=n", "", ""},
		{"?q=nothing", " of 0", "?q=nothing&sort=n", "", ""},
	} {
		var all []int
		for n := range 250 {
			all = append(all, n)
		}
		l := newList(&visit{Request: httptest.NewRequest(http.MethodGet, "/"+c.query, nil)}, "", "Numbers", all, func(n *int) string { return fmt.Sprint("row ", *n) },
			[]column[int]{{name: "Row"}, {name: "Number", sort: "n", by: func(n *int) int64 { return int64(*n) }}})
		rows := ""
		if len(l.Rows) > 0 {
			rows = fmt.Sprintf("%d..%d", l.Rows[0], l.Rows[len(l.Rows)-1])
		}
		if got := fmt.Sprintf("%s of %d", rows, l.All); got != c.rows || l.Heads()[1].Link != c.by || l.Earlier() != c.earlier || l.Later() != c.later {
			t.Errorf("%s: %s, by n %s, earlier %q, later %q", c.query, got, l.Heads()[1].Link, l.Earlier(), l.Later())
		}
	}
}
