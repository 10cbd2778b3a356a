package state

import "github.com/tidwall/btree"

// tree holds rows in the order of their keys. Rows have no Copy or IsoCopy method, which btree
// would call for each row of a node that it copies.
//
// All row types share one instantiation of btree.Map. The compiler repeats each instantiation in
// every package that uses a View, so one per row type would dominate the module's build time.
type tree[R any] struct {
	rows btree.Map[string, any] // every value is an R
}

// treeDegree is half a B-tree node's maximum fan-out. An entry copies the path to each changed row,
// so large nodes slow entries with one change and small nodes slow entries with many.
const treeDegree = 16

func newTree[R any]() *tree[R] { return &tree[R]{*btree.NewMap[string, any](treeDegree)} }

// Copy returns a copy-on-write clone. It writes to t.
func (t *tree[R]) Copy() *tree[R] { return &tree[R]{*t.rows.Copy()} }

func (t *tree[R]) Len() int { return t.rows.Len() }

func (t *tree[R]) Get(key string) (R, bool) { return typed[R](t.rows.Get(key)) }

// Set returns the row that it replaced, if any.
func (t *tree[R]) Set(key string, r R) (R, bool) { return typed[R](t.rows.Set(key, r)) }

// Delete returns the row that it removed, if any.
func (t *tree[R]) Delete(key string) (R, bool) { return typed[R](t.rows.Delete(key)) }

// Min returns the row with the lowest key, if any.
func (t *tree[R]) Min() (string, R, bool) {
	key, value, found := t.rows.Min()
	r, found := typed[R](value, found)
	return key, r, found
}

// Ascend calls fn for each row from the key first on, until it returns false.
func (t *tree[R]) Ascend(first string, fn func(key string, r R) bool) {
	t.rows.Ascend(first, func(key string, value any) bool { return fn(key, value.(R)) })
}

// Scan is Ascend for all rows.
func (t *tree[R]) Scan(fn func(key string, r R) bool) { t.Ascend("", fn) }

func typed[R any](value any, found bool) (R, bool) {
	r, _ := value.(R) // the zero R if no row was found
	return r, found
}
