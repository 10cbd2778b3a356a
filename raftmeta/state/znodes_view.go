package state

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Session returns a live session.
func (v *View) Session(s id.SessionID) (*Session, bool) { return v.sessions.get(keyU64(uint64(s))) }

// Sessions calls fn for each session until it returns false.
func (v *View) Sessions(fn func(*Session) bool) { walk(v.sessions.rows, "", fn) }

// Ephemerals returns the paths of a session's ephemeral nodes in ascending order.
func (v *View) Ephemerals(s id.SessionID) []string {
	var paths []string
	walkKeys(v.ephemerals.rows, keyU64(uint64(s)), func(k string, _ *marker) bool {
		paths = append(paths, k[8:])
		return true
	})
	return paths
}

// EphemeralCount returns the number of ephemeral znodes.
func (v *View) EphemeralCount() (n int) { return v.ephemerals.counted }

// SessionCount returns the number of live sessions.
func (v *View) SessionCount() int { return v.sessions.size() }

// Nodes returns the approximate number of znodes, stored or rendered.
func (v *View) Nodes() int {
	return v.znodes.size() + v.brokers.size() + v.configs.size() + 2*v.topics.size() + 2*v.total + v.offsets.counted
}

// Znode returns a stored znode. Those of brokers, topics, configurations and offsets are rendered
// by ztree instead.
func (v *View) Znode(path string) (*Znode, bool) { return v.znodes.get(znodeKey(path)) }

// ZnodeBytes estimates the memory used by stored znodes.
func (v *View) ZnodeBytes() int { return v.znodes.weight }

// Judged returns a znode's current ACL version. Apply rejects a command that carries it if the ACL
// has changed since.
func (v *View) Judged(path string) *statepb.Judged {
	z, _ := v.Znode(path)
	czxid, aversion := z.aclVersion()
	return &statepb.Judged{Path: path, Czxid: czxid, Aversion: aversion}
}

// ZnodeChildren calls fn for each stored child of a path in ascending name until it returns false.
func (v *View) ZnodeChildren(path string, fn func(name string, z *Znode) bool) {
	prefix := keyName(path)
	// This is walkKeys with two calls fewer for each of what may be thousands of children.
	v.znodes.rows.untyped.ascend(prefix, func(key string, z any) bool {
		name, isChild := strings.CutPrefix(key, prefix)
		return isChild && fn(name, z.(*Znode))
	})
}

// ACLs returns the index of the last change to Kafka's ACL znodes, for use as a cache key.
func (v *View) ACLs() id.Index { return v.acls }

func (t *tables) isOffset(path string) bool {
	p := ParsePath(path)
	if p.Kind != PathOffset {
		return false
	}
	_, ok := t.znodeOffset(p)
	return ok
}

func (t *tables) exists(path string) bool {
	if _, ok := t.znodes.get(znodeKey(path)); ok {
		return true
	}
	return t.isOffset(path)
}
