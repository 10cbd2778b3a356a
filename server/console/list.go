package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// list is a table that is filtered, sorted and paginated by the query ?q=text&sort=column&page=2.
// Further lists on the same page prefix these keys.
type list[T any] struct {
	Name     string // what it lists
	Rows     []T
	All      int // number of rows that match the filter
	From, To int // range shown, 1-based
	Filter   string
	Sort     string // a column; "": by name
	prefix   string
	address  url.Values
	columns  []column[T]
}

// listRows is how many rows a page has.
const listRows = 100

// newList builds a list from rows in their default order. A row matches the filter if searched(row)
// contains all its words.
func newList[T any](v *visit, prefix, name string, rows []T, searched func(*T) string, columns []column[T]) *list[T] {
	q := v.URL.Query()
	l := &list[T]{Name: name, columns: columns, prefix: prefix, address: q, Filter: q.Get(prefix + "q"), Sort: q.Get(prefix + "sort")}
	if words := strings.Fields(strings.ToLower(l.Filter)); len(words) > 0 {
		rows = slices.DeleteFunc(rows, func(r T) bool {
			text := strings.ToLower(searched(&r))
			return slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
		})
	}
	if i := slices.IndexFunc(columns, func(c column[T]) bool { return c.sort != "" && c.sort == l.Sort }); i >= 0 {
		slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(columns[i].by(&b), columns[i].by(&a)) })
	}
	page, _ := strconv.Atoi(q.Get(prefix + "page"))
	l.All = len(rows)
	from := min(max(page-1, 0), max(len(rows)-1, 0)/listRows) * listRows
	l.Rows = slices.Clone(rows[from:min(from+listRows, len(rows))]) // frees the other rows before rendering
	l.From, l.To = from+1, from+len(l.Rows)
	return l
}

// with returns the URL of this list with one parameter set, or removed if value is empty. Unless that
// parameter is the page, the URL leads to the first page.
func (l *list[T]) with(key, value string) string {
	to := maps.Clone(l.address)
	to.Del(l.prefix + "page")
	if to.Set(l.prefix+key, value); value == "" {
		to.Del(l.prefix + key)
	}
	return "?" + to.Encode()
}

// Any reports whether the list has rows or an active filter.
func (l *list[T]) Any() bool { return l.All > 0 || l.Filter != "" }

// Long reports whether to show the filter box.
func (l *list[T]) Long() bool { return l.All > 10 || l.Filter != "" }

// Key returns the name of the filter's query parameter.
func (l *list[T]) Key() string { return l.prefix + "q" }

// Kept returns the query parameters to preserve when the filter changes.
func (l *list[T]) Kept() map[string]string {
	out := map[string]string{}
	for k := range l.address {
		if k != l.prefix+"q" && k != l.prefix+"page" {
			out[k] = l.address.Get(k)
		}
	}
	return out
}

// Earlier returns the URL of the previous page, or "".
func (l *list[T]) Earlier() string {
	if l.From <= listRows {
		return ""
	}
	return l.with("page", strconv.Itoa(l.From/listRows))
}

// Later returns the URL of the next page, or "".
func (l *list[T]) Later() string {
	if l.To >= l.All {
		return ""
	}
	return l.with("page", strconv.Itoa(l.To/listRows+1))
}
