package topicuse

import (
	"cmp"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

const (
	// MaxBytes limits the memory of a Table, apart from its summaries of evicted clients.
	MaxBytes = 16 << 20
	// entryBytes estimates an entry without its names, including the map's free slots.
	entryBytes = 280
)

// Table is one node's record of uses, in bounded memory. The zero Table is empty.
//
// Invariant: while a topic exists, each combination of role, acks and format that it has been used with
// stays in the table with its last time. Eviction only replaces names with a summary, of which a topic
// has a fixed maximum number.
type Table struct {
	entries map[Key]*Activity
	bytes   int // of the entries that are not summaries
}

func (k *Key) size() int {
	if k.Evicted {
		return 0
	}
	return entryBytes + len(k.Topic) + len(k.Client) + len(k.Principal) + len(k.Host) + len(k.Library) + len(k.Group)
}

// Add merges a use into the table.
func (t *Table) Add(u Use, now int64) {
	t.add(u)
	if t.bytes > MaxBytes {
		t.evict(now)
	}
}

func (t *Table) add(u Use) {
	a := t.entries[u.Key]
	if a == nil {
		if t.entries == nil {
			t.entries = map[Key]*Activity{}
		}
		a = &Activity{}
		t.entries[u.Key] = a
		t.bytes += u.size()
	}
	a.Add(u.Activity)
}

// evict shrinks the table to three quarters of its limit. An application is steady if it has been absent
// for less time than it had been present, which holds for a nightly job as well as for a busy service.
// The others go first, and among them those that an operator has no reason to look for.
func (t *Table) evict(now int64) {
	type candidate struct {
		Use
		rank    int     // the lowest is evicted first
		absence float64 // relative to the presence
	}
	all := make([]*candidate, 0, len(t.entries))
	for k, a := range t.entries {
		const minPresenceMs = 1000 // of a steady application
		absent, present := now-a.Last, a.Last-a.First
		c := &candidate{Use: Use{k, *a}, absence: float64(absent) / float64(present+minPresenceMs)}
		switch {
		case present >= max(absent, minPresenceMs):
			c.rank = 2
		case k.hasWeakAcks(), k.isLegacy():
			c.rank = 1
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b *candidate) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(b.absence, a.absence))
	})
	excess := t.bytes - MaxBytes*3/4
	*t = Table{} // a map does not shrink
	for _, c := range all {
		if excess > 0 {
			excess -= c.size()
			c.Key = c.summary()
		}
		t.add(c.Use)
	}
}

// summary returns the key that stands for k after its eviction. Tools remain distinct from applications.
func (k *Key) summary() Key {
	return Key{Topic: k.Topic, TopicID: k.TopicID, Role: k.Role, Client: toolID(k.Client), Acks: k.Acks, Format: k.Format,
		ZooKeeper: k.ZooKeeper, Evicted: true}
}

// Prune removes the uses of deleted topics.
func (t *Table) Prune(exists func(id.TopicID) bool) {
	maps.DeleteFunc(t.entries, func(k Key, _ *Activity) bool {
		if exists(k.TopicID) {
			return false
		}
		t.bytes -= k.size()
		return true
	})
}

// Uses returns the uses of some topics, or of all if none is named. They are unordered.
func (t *Table) Uses(topics []string) (uses []Use) {
	for k, a := range t.entries {
		if len(topics) == 0 || slices.Contains(topics, k.Topic) {
			uses = append(uses, Use{k, *a})
		}
	}
	return uses
}
