package state

import (
	"math"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Container and TTL znodes are deleted once unused. As in ZooKeeper, Stat.EphemeralOwner encodes
// their type (org.apache.zookeeper.server.EphemeralType). The ephemerals table indexes them too.

const (
	containerOwner = int64(math.MinInt64)
	timedOwner     = -1 << 56 // plus the time to live in milliseconds
	// MaxTTL is the longest time to live, in milliseconds.
	MaxTTL = 1<<40 - 1
)

// Session returns the ephemeral owner that clients see, which is 0 for container and TTL znodes.
func (s *Stat) Session() id.SessionID {
	if isLifetime(s.EphemeralOwner) {
		return 0
	}
	return id.SessionID(s.EphemeralOwner)
}

// isLifetime reports whether an owner marks a container or TTL znode. Other negative owners are
// sessions that were imported from a ZooKeeper server with a myid above 127.
func isLifetime(owner int64) bool {
	return owner == containerOwner || owner >= timedOwner && owner <= timedOwner+MaxTTL
}

// timeToLive returns the TTL in milliseconds, or 0.
func (s *Stat) timeToLive() int64 {
	if s.EphemeralOwner < timedOwner || s.EphemeralOwner > timedOwner+MaxTTL {
		return 0
	}
	return s.EphemeralOwner - timedOwner
}

// unused reports whether a container or TTL znode may be deleted at a cluster time.
func (z *Znode) unused(clockMs int64) bool {
	switch ttl := z.Stat.timeToLive(); {
	case z.Stat.Children > 0:
		return false
	case z.Stat.EphemeralOwner == containerOwner:
		return z.Stat.Creates > 0 // a new one waits for its first child
	default:
		return ttl > 0 && clockMs-z.WrittenMs > ttl
	}
}

// maxUnusedScan bounds the znodes that one call of UnusedZnodes examines.
const maxUnusedScan = 10_000

// UnusedZnodes returns up to most container and TTL znodes that may be deleted at a cluster time.
// from is "" or the cursor next of an earlier call, which is "" at the end.
func (v *View) UnusedZnodes(clockMs int64, from string, most int) (paths []string, next string) {
	visited := 0
	// A key is an owner of 8 bytes and a path. The owners of these znodes are negative, and so sort last.
	ascend(v.ephemerals.rows, max(from, keyU64(1<<63)), func(key string, _ *marker) bool {
		visited++
		if len(paths) == most || visited > maxUnusedScan {
			next = key
			return false
		}
		if z, ok := v.Znode(key[8:]); ok && z.unused(clockMs) {
			paths = append(paths, key[8:])
		}
		return true
	})
	return paths, next
}

func (s *znodesOwner) removeUnused(c *statepb.RemoveUnused) *statepb.Result {
	res := &statepb.Result{}
	for _, path := range c.Paths {
		if z, ok := s.znodes.get(znodeKey(path)); ok && z.unused(s.meta.ClockMs) {
			res.Parts = append(res.Parts, s.deleteZnode(0, &statepb.DeleteZnode{Path: path, Version: -1}))
		} else {
			res.Parts = append(res.Parts, s.refuse(statepb.Code_STALE, "%s is in use", path))
		}
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

// Lifetime reports whether a znode is a container, and its time to live or 0.
func (s *Stat) Lifetime() (container bool, ttlMs int64) {
	return s.EphemeralOwner == containerOwner, s.timeToLive()
}
