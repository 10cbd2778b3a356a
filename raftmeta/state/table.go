package state

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
)

// row is what a table holds: a pointer to an immutable struct. Views share rows, so an owner changes
// a copy and puts that.
type row interface {
	encode(*enc)
	decode(*dec)
}

// table is a copy-on-write B-tree of rows. A State's tables are mutable, and a View's are not.
//
// put and del keep everything that is derived from the rows current: weight, counted, the index, the state hash
// and, through charge, the memory accounts (accounts.go). The owner's defineTables installs the functions.
type table[R row] struct {
	rows    *tree[R]
	id      byte
	changed bool    // since the last View
	sum     *uint64 // the state's running hash; nil: not tracked

	weigh  func(key string, r R) int // bytes of a row; nil: they are not counted
	weight int                       // of all rows

	charge func(key string, bytes int) // receives each change of weight, unless nil
	// chargeRow replaces charge where a row has several accounts. old or next is nil if there is no row.
	chargeRow func(old, next R)

	count   func(key string, r R) int // items in a row; nil: they are not counted
	counted int                       // in all rows

	index index
}

// anyTable is a table of any row type.
type anyTable interface {
	open(id byte)
	hashInto(sum *uint64)
	show(in anyTable)
	isShown() bool
	revert(to anyTable)
	fork()
	size() int
	writeRows(w *snapWriter)
	readRows(r *snapReader) error
}

// rowOf is a row that points to a T.
type rowOf[T any] interface {
	*T
	row
}

// storedTable is a table as an anyTable. It is a separate type to keep the methods of table few (see tree).
type storedTable[T any, R rowOf[T]] table[R]

func asAny[T any, R rowOf[T]](t *table[R]) anyTable { return (*storedTable[T, R])(t) }

func (t *storedTable[T, R]) open(id byte) { t.id, t.rows = id, newTree[R]() }

func (t *storedTable[T, R]) hashInto(sum *uint64) { t.sum = sum }

func (t *storedTable[T, R]) size() int { return t.rows.untyped.size() }

// show publishes an immutable copy of the rows to a View's table.
func (t *storedTable[T, R]) show(in anyTable) {
	shown := in.(*storedTable[T, R])
	if t.changed {
		shown.rows = &tree[R]{t.rows.untyped.clone()}
		shown.weight, shown.counted = t.weight, t.counted
		t.changed = false
	}
	if t.index.changed {
		shown.index.keys = t.index.keys.clone()
		t.index.changed = false
	}
}

// isShown reports whether the last View has the table's present rows and index.
func (t *storedTable[T, R]) isShown() bool { return !t.changed && !t.index.changed }

// revert switches t to a private copy of a View's rows and index.
func (t *storedTable[T, R]) revert(to anyTable) {
	shown := to.(*storedTable[T, R])
	t.rows, t.index.keys = shown.rows, shown.index.keys
	t.fork()
}

// fork switches t to a private copy of its tree. The original is not written, so it may be read or
// forked concurrently.
func (t *storedTable[T, R]) fork() {
	t.rows = &tree[R]{t.rows.untyped.fork()}
	if t.index.exists() {
		t.index.keys = t.index.keys.fork()
	}
}

func (t *table[R]) size() int { return t.rows.untyped.size() }

func (t *table[R]) get(key string) (R, bool) { return t.rows.Get(key) }

func (t *table[R]) put(key string, r R) {
	t.changed = true
	replaced, had := t.rows.untyped.set(key, r)
	old, _ := replaced.(R)
	t.index.update(key, had && t.index.covers(old), t.index.covers(r))
	if t.count != nil {
		t.counted += t.count(key, r)
		if had {
			t.counted -= t.count(key, old)
		}
	}
	if t.weigh != nil {
		grown := t.weigh(key, r)
		if had {
			grown -= t.weigh(key, old)
		}
		addWeight(t, key, grown)
	}
	if t.chargeRow != nil {
		t.chargeRow(old, r)
	}
	if t.sum != nil {
		if had {
			*t.sum -= rowHash(t.id, key, old.encode)
		}
		*t.sum += rowHash(t.id, key, r.encode)
	}
}

func (t *table[R]) del(key string) bool {
	t.changed = true
	removed, had := t.rows.untyped.remove(key)
	old, _ := removed.(R)
	t.index.update(key, had && t.index.covers(old), false)
	if had && t.count != nil {
		t.counted -= t.count(key, old)
	}
	if had && t.weigh != nil {
		addWeight(t, key, -t.weigh(key, old))
	}
	if had && t.chargeRow != nil {
		var none R
		t.chargeRow(old, none)
	}
	if had && t.sum != nil {
		*t.sum -= rowHash(t.id, key, old.encode)
	}
	return had
}

func addWeight[R row](t *table[R], key string, bytes int) {
	t.weight += bytes
	if bytes != 0 && t.charge != nil {
		t.charge(key, bytes)
	}
}

// collect returns the keys and rows below a prefix, so that the caller may change the table while
// it goes through them.
func (t *table[R]) collect(prefix string) (keys []string, rows []R) {
	walkKeys(t.rows, prefix, func(k string, r R) bool {
		keys, rows = append(keys, k), append(rows, r)
		return true
	})
	return keys, rows
}

// delPrefix deletes the rows below a prefix, and returns their keys.
func delPrefix[R row](t *table[R], prefix string) []string {
	keys, _ := t.collect(prefix)
	for _, k := range keys {
		t.del(k)
	}
	return keys
}

// copyPrefix adds another table's rows below a prefix, and returns their number.
func copyPrefix[R row](t *table[R], from *table[R], prefix string) int {
	keys, rows := from.collect(prefix)
	for i, k := range keys {
		t.put(k, rows[i])
	}
	return len(keys)
}

// walkKeys calls fn for each row whose key begins with prefix, in order, until it returns false. fn
// must not write to the tree.
func walkKeys[R any](t *tree[R], prefix string, fn func(key string, r R) bool) {
	ascend(t, prefix, func(k string, r R) bool { return strings.HasPrefix(k, prefix) && fn(k, r) })
}

// walk is walkKeys for rows alone.
func walk[R any](t *tree[R], prefix string, fn func(R) bool) {
	walkKeys(t, prefix, func(_ string, r R) bool { return fn(r) })
}

// rowHash is one row's share of the state hash; shares are added up, so the order of changes does
// not matter.
func rowHash(table byte, key string, encode func(*enc)) uint64 {
	e := enc{b: binary.AppendUvarint([]byte{table}, uint64(len(key)))}
	e.b = append(e.b, key...)
	encode(&e)
	h := sha256.Sum256(e.b)
	return binary.LittleEndian.Uint64(h[:])
}

// marker is a row that is only a key.
type marker struct{}

func (*marker) encode(*enc) {}
func (*marker) decode(d *dec) {
	for d.next() {
		d.unknown()
	}
}
