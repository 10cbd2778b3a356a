package state

import "github.com/tidwall/btree"

// tree holds rows of type R in the order of their keys.
//
// The compiler repeats every method of a generic type, for each type argument, in every package
// that can reach the type. Most packages reach tree and table through View, so both have as few
// methods as possible. Their other operations are functions, or methods of rowMap and storedTable.
type tree[R any] struct {
	untyped rowMap // every value is an R
}

func newTree[R any]() *tree[R] { return &tree[R]{newRowMap()} }

func (t *tree[R]) Get(key string) (R, bool) {
	value, found := t.untyped.get(key)
	r, _ := value.(R) // the zero R if no row was found
	return r, found
}

// Scan calls fn for each row until it returns false.
//
//go:noinline
func (t *tree[R]) Scan(fn func(key string, r R) bool) { ascend(t, "", fn) }

// ascend is Scan from the key first on.
func ascend[R any](t *tree[R], first string, fn func(key string, r R) bool) {
	t.untyped.ascend(first, func(key string, value any) bool { return fn(key, value.(R)) })
}

// firstRow returns the row with the lowest key, if any.
func firstRow[R any](t *tree[R]) (string, R, bool) {
	key, value, found := t.untyped.btree.(*rowBTree).Min()
	r, _ := value.(R)
	return key, r, found
}

// rowMap is a copy-on-write ordered map. Rows have no Copy or IsoCopy method, which btree would
// call for each row of a node that it copies.
//
// It hides the generic btree.Map from importers: its type is in no field or signature, and the
// methods that name it are not inlined.
type rowMap struct {
	btree any // a *rowBTree
}

type rowBTree = btree.Map[string, any]

// treeDegree is half a B-tree node's maximum fan-out. An entry copies the path to each changed row,
// so large nodes slow entries with one change and small nodes slow entries with many.
const treeDegree = 16

func newRowMap() rowMap { return rowMap{btree.NewMap[string, any](treeDegree)} }

// clone returns a copy, after which both maps may be written. It writes to m.
func (m rowMap) clone() rowMap { return rowMap{m.btree.(*rowBTree).Copy()} }

// fork returns a writable copy of an immutable map, which may be read or forked concurrently.
func (m rowMap) fork() rowMap {
	header := *m.btree.(*rowBTree)
	return rowMap{header.Copy()}
}

//go:noinline
func (m rowMap) size() int { return m.btree.(*rowBTree).Len() }

//go:noinline
func (m rowMap) get(key string) (any, bool) { return m.btree.(*rowBTree).Get(key) }

//go:noinline
func (m rowMap) set(key string, value any) (old any, had bool) {
	return m.btree.(*rowBTree).Set(key, value)
}

//go:noinline
func (m rowMap) remove(key string) (old any, had bool) { return m.btree.(*rowBTree).Delete(key) }

//go:noinline
func (m rowMap) ascend(first string, fn func(key string, value any) bool) {
	m.btree.(*rowBTree).Ascend(first, fn)
}
