package log

import (
	"hash/maphash"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// keyMap is a fixed-size table from a key's 128-bit hash to its newest offset, at 24 bytes per
// entry. The hash is randomly seeded, so clients cannot craft collisions.
//
// It uses linear probing and never grows. The caller checks fits before put, so a free entry always ends a
// probe.
type keyMap struct {
	seeds   [2]maphash.Seed
	entries []keyEntry
	used    int
}

type keyEntry struct {
	hash [2]uint64
	last id.Offset // the newest offset plus 1, or 0 if the entry is free
}

const keyEntrySize = 24

// newKeyMap sizes a map for the given number of keys, limited to bytes of memory.
func newKeyMap(keys int, bytes int64) *keyMap {
	most := max(bytes/keyEntrySize, 16)
	return &keyMap{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		entries: make([]keyEntry, min(int64(keys)*4/3+16, most))}
}

// fits reports whether n more keys keep the load factor low enough for short probes.
func (m *keyMap) fits(n int) bool { return m.used+n <= len(m.entries)*3/4 }

// find returns the entry of a key, or else the free entry for it. It stores the hash there, but the entry stays
// free until put sets last.
func (m *keyMap) find(key []byte) *keyEntry {
	h := [2]uint64{maphash.Bytes(m.seeds[0], key), maphash.Bytes(m.seeds[1], key)}
	for i := h[0] % uint64(len(m.entries)); ; i = (i + 1) % uint64(len(m.entries)) {
		if e := &m.entries[i]; e.last == 0 || e.hash == h {
			e.hash = h
			return e
		}
	}
}

// put notes a key's newest offset.
func (m *keyMap) put(key []byte, offset id.Offset) {
	e := m.find(key)
	if e.last == 0 {
		m.used++
	}
	e.last = offset + 1
}

// newer says whether a later record of the key is known.
func (m *keyMap) newer(key []byte, than id.Offset) bool { return m.find(key).last > than+1 }
