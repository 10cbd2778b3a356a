package state

import "strings"

// index lists a table's keys in a second order, or those of a subset of its rows, so that a command
// need not scan the table. The table's put and del maintain it. It is in no snapshot and not in the
// state hash, so a lookup must give exactly the result of the scan that it replaces.
type index struct {
	keys    rowMap // zero if the table has no index
	changed bool   // since the last View

	keyOf  func(key string) string // injective; must accept the malformed keys of a corrupt snapshot
	filter func(row) bool          // nil: all rows
}

func (x *index) define(keyOf func(string) string, filter func(row) bool) {
	x.keyOf, x.filter = keyOf, filter
	if !x.exists() {
		x.keys = newRowMap()
	}
	x.changed = true
}

func (x *index) exists() bool { return x.keys.btree != nil }

func (x *index) covers(r row) bool { return x.keyOf != nil && (x.filter == nil || x.filter(r)) }

// update records whether the row at key was, and now is, in the index.
func (x *index) update(key string, was, is bool) {
	if was == is {
		return
	}
	x.changed = true
	if is {
		x.keys.set(x.keyOf(key), nil)
	} else {
		x.keys.remove(x.keyOf(key))
	}
}

// suffixes returns the remainder of each index key that begins with prefix, in order.
func (x *index) suffixes(prefix string) (all []string) {
	x.keys.ascend(prefix, func(key string, _ any) bool {
		suffix, below := strings.CutPrefix(key, prefix)
		if below {
			all = append(all, suffix)
		}
		return below
	})
	return all
}

// firstSuffix returns the first of suffixes, if any.
func (x *index) firstSuffix(prefix string) (suffix string, found bool) {
	x.keys.ascend(prefix, func(key string, _ any) bool {
		suffix, found = strings.CutPrefix(key, prefix)
		return false
	})
	return suffix, found
}
