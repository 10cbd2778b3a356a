package state

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
)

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

// indexTables defines the indexes and counters of a State's tables.
func (s *State) indexTables() {
	s.offsets.index.define(func(key string) string { // topic, group, chunk
		group, rest, _ := strings.Cut(key, "\x00")
		topic, chunk, _ := strings.Cut(rest, "\x00")
		return topic + "\x00" + group + "\x00" + chunk
	}, nil)
	s.shares.index.define(func(key string) string { // topic ID, group, partition
		group, rest, _ := strings.Cut(key, "\x00")
		n := min(len(rest), len(id.TopicID{}))
		return rest[:n] + group + "\x00" + rest[n:]
	}, nil)
	s.restorable.index.define(func(key string) string { // topic ID, expiry
		n := min(len(key), 8)
		return key[n:] + key[:n]
	}, nil)
	s.transactions.index.define(func(key string) string { return key },
		func(r row) bool { t := r.(*Transaction); return t.Phase == Ongoing || t.MarkersMissing() })

	s.offsets.count = func(_ string, c *offsets) int { return len(c.rows) }
	s.ephemerals.count = func(key string, _ *marker) int {
		if key >= keyU64(1<<63) { // a container or TTL znode
			return 0
		}
		return 1
	}
}

// groupsOf returns the groups that have offsets or share state in a topic, in ascending name.
func (t *tables) groupsOf(topic string, topicID id.TopicID) (groups []*Group) {
	names := append(t.offsets.index.suffixes(keyName(topic)), t.shares.index.suffixes(string(topicID[:]))...)
	for i := range names {
		names[i], _, _ = strings.Cut(names[i], "\x00")
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if g, ok := t.groups.get(name); ok {
			groups = append(groups, g)
		}
	}
	return groups
}

// TopicGroups calls fn for each group that has offsets or share state in a topic, in ascending name,
// until it returns false.
func (v *View) TopicGroups(topic string, topicID id.TopicID, fn func(*Group) bool) {
	slices.Values(v.groupsOf(topic, topicID))(fn)
}

// GroupsFrom is Groups for the names from first on. It lets a periodic scan proceed in steps.
func (v *View) GroupsFrom(first string, fn func(*Group) bool) {
	ascend(v.groups.rows, first, func(_ string, g *Group) bool { return fn(g) })
}

// Legacies calls fn for each group's published generation until it returns false.
func (v *View) Legacies(fn func(*Legacy) bool) { walk(v.legacies.rows, "", fn) }

func (t *tables) unfinishedTransactions() (all []*Transaction) {
	for _, name := range t.transactions.index.suffixes("") {
		row, _ := t.transactions.get(name)
		all = append(all, row)
	}
	return all
}

// UnfinishedTransactions calls fn for each transaction that is open or lacks markers, in ascending ID,
// until it returns false.
func (v *View) UnfinishedTransactions(fn func(*Transaction) bool) {
	slices.Values(v.unfinishedTransactions())(fn)
}

// TopicsVersion is a comparable token. Equal tokens imply equal topics and partition counts.
type TopicsVersion struct{ rows *tree[*Topic] }

// TopicsVersion returns the token for v's topics.
func (v *View) TopicsVersion() TopicsVersion { return TopicsVersion{v.topics.rows} }
