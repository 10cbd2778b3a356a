package vfs

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
)

// Crash configures how much unsynced state survives a simulated power loss. The zero value loses
// all of it.
type Crash struct {
	// Keep is the survival probability of each unsynced data unit and directory operation.
	Keep float64
	// Unit is the disk's atomic write size, 512 or 4096 bytes. 0 picks one at random per file.
	Unit int64
	// Torn allows one unit per file to be partly written: new bytes followed by old ones.
	Torn bool
}

// CrashClone returns the file system as a power loss might leave it, without affecting m or its
// open files. Synced data and directory entries always survive. Each unsynced unit and directory
// operation survives independently, so a file may have its new size with zeros or old bytes in it.
// A file that keeps its old size keeps its old mtime. No locks are held in the clone.
func (m *Mem) CrashClone(rng *rand.Rand, c Crash) *Mem {
	m.mu.RLock()
	defer m.mu.RUnlock()
	cl := crasher{rng: rng, c: c, done: map[*node]*node{}}
	return &Mem{root: cl.node(m.root), locks: map[string]bool{}, now: m.now, last: m.last}
}

// crasher copies the nodes of a Mem as a power loss leaves them. done maps each original to its copy, so that
// a node with several names is copied once.
type crasher struct {
	rng  *rand.Rand
	c    Crash
	done map[*node]*node
}

func (cl *crasher) keep() bool { return cl.rng.Float64() < cl.c.Keep }

func (cl *crasher) node(n *node) *node {
	if out, ok := cl.done[n]; ok {
		return out
	}
	out := &node{id: newID(n.id.Device), isDir: n.isDir, mtime: n.syncedMtime}
	cl.done[n] = out
	if n.isDir {
		cl.dir(n, out)
	} else {
		cl.file(n, out)
	}
	return out
}

func (cl *crasher) dir(n, out *node) {
	survivors := map[string]*node{}
	maps.Copy(survivors, n.synced)
	for _, op := range n.pending {
		if !cl.keep() {
			continue
		}
		out.mtime = op.at
		if op.drop != "" {
			delete(survivors, op.drop)
		}
		if op.set != "" {
			survivors[op.set] = op.child
		}
	}
	names := make([]string, 0, len(survivors))
	for name := range survivors {
		names = append(names, name)
	}
	slices.Sort(names) // keeps the result deterministic for a seed
	out.names, out.synced, out.syncedMtime = map[string]*node{}, map[string]*node{}, out.mtime
	for _, name := range names {
		child := cl.node(survivors[name])
		out.names[name], out.synced[name] = child, child
	}
}

// file fills out with what survives of n. It picks a size first, starts from the synced content, and then
// decides for each dirty unit whether it is new, old or torn.
func (cl *crasher) file(n, out *node) {
	unit := cl.c.Unit
	if unit == 0 {
		unit = []int64{512, 4096}[cl.rng.IntN(2)]
	}
	out.before = map[int64][]byte{}
	size := n.syncedSize
	if now := int64(len(n.data)); now != size && cl.keep() {
		size = now // the new size survives; otherwise part of a growth may
	} else if now > size && cl.c.Keep > 0 {
		size += cl.rng.Int64N((now-size)/unit+1) * unit
	}
	out.data = make([]byte, size)
	n.copySynced(out.data)
	mayTear := cl.c.Torn
	for start := int64(0); start < size; start += unit {
		end := min(start+unit, size, int64(len(n.data)))
		if end <= start || !n.dirty(start, end) {
			continue
		}
		switch {
		case cl.keep():
			copy(out.data[start:end], n.data[start:end])
		case mayTear && cl.rng.IntN(2) == 0:
			mayTear = false
			copy(out.data[start:end], n.data[start:start+cl.rng.Int64N(end-start+1)])
		}
	}
	n.revertUnwritten(out.data)
	out.unreadable = maps.Clone(n.unreadable)
	out.forgetUnreadable(size, math.MaxInt64)
	if size != n.syncedSize {
		out.mtime = n.mtime
	}
	out.syncedSize, out.syncedMtime = size, out.mtime
}

// copySynced copies as much as fits of the file, as the last Sync left it, to a buffer of zeros.
func (n *node) copySynced(out []byte) {
	out = out[:min(int64(len(out)), n.syncedSize)]
	copy(out, n.data)
	for page, content := range n.before {
		copy(out[min(page*pageSize, int64(len(out))):], content)
	}
}

// dirty says whether any page in [start, end) was changed since the last sync.
func (n *node) dirty(start, end int64) bool {
	if end > n.syncedSize {
		return true
	}
	for page := start / pageSize; page*pageSize < end; page++ {
		if _, ok := n.before[page]; ok {
			return true
		}
	}
	return false
}
