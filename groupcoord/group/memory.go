package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// Pending member IDs and task offsets live only in sessions, so they need a memory limit apart from
// the metadata's. Both are safe to lose: a member with an unknown ID requests another, and without
// offsets a task may go to a member with less of its state. At the limit no request is rejected;
// the clients that use most lose their oldest entries.

// memoryUsage is the memory charged to a session.
type memoryUsage struct {
	of    owner
	bytes int
	order int
}

type owner struct{ principal, host string }

// Approximate bytes, excluding names, of a session with its Group, and of a task offset.
const (
	idSize         = 1 << 10
	taskOffsetSize = 40
)

// GiveID starts the session of a pending member ID (KIP-394).
func (c *Groups) GiveID(g *Group, k *core.KafkaRequest, member string, timeout time.Duration) {
	c.StartSession(g, member, timeout)
	s := g.Sessions[member]
	s.Pending = true
	c.charge(s, k, idSize+len(g.Name)+len(member))
}

// KeepOffsets stores a streams member's task offsets and end offsets.
func (c *Groups) KeepOffsets(s *Session, k *core.KafkaRequest, offsets, ends []kmsg.TaskOffset) {
	s.Offsets, s.EndOffsets = offsets, ends
	bytes := 0
	for _, list := range [][]kmsg.TaskOffset{offsets, ends} {
		for i := range list {
			bytes += taskOffsetSize + len(list[i].SubtopologyID)
		}
	}
	c.charge(s, k, bytes)
}

// charge replaces the session's charge with bytes, and evicts if the total exceeds the limit.
func (c *Groups) charge(s *Session, k *core.KafkaRequest, bytes int) {
	c.usageBytes += bytes - s.usage.bytes
	c.usageOrder++
	s.usage = memoryUsage{owner{k.Principal, k.Host}, bytes, c.usageOrder}
	if most := max(c.Config.MaxMetadata/16, 1<<20); c.Config.MaxMetadata > 0 && c.usageBytes > most {
		c.evictTo(most / 2) // scans all sessions, so free enough to make it rare
	}
}

// evictTo reduces usage to most bytes, shared evenly among principals and then among each
// principal's hosts.
func (c *Groups) evictTo(most int) {
	var all []*Session
	for _, g := range c.All {
		g.Sessions = maps.Collect(maps.All(g.Sessions)) // copy, because maps never shrink
		for _, s := range g.Sessions {
			if s.usage.bytes > 0 {
				all = append(all, s)
				c.Timers.Advance(g.Name, c.Now) // the session may end below
			}
		}
	}
	// The later sorts are stable, so each owner's newest sessions stay in front, and are the ones that are
	// kept.
	slices.SortFunc(all, func(a, b *Session) int { return cmp.Compare(b.usage.order, a.usage.order) })
	sortByOwnerUsage(all, func(who owner) owner { return who })
	sortByOwnerUsage(all, func(who owner) owner { return owner{principal: who.principal} })
	c.usageBytes = 0
	for _, s := range all {
		if c.usageBytes+s.usage.bytes <= most {
			c.usageBytes += s.usage.bytes
			continue
		}
		s.usage, s.Offsets, s.EndOffsets = memoryUsage{}, nil, nil
		if s.Pending {
			s.Ends = c.At(c.Now)
		}
	}
}

// sortByOwnerUsage sorts sessions by their owner's cumulative bytes, which interleaves owners
// fairly.
func sortByOwnerUsage(all []*Session, countsAs func(owner) owner) {
	has, upTo := map[owner]int{}, make(map[*Session]int, len(all))
	for _, s := range all {
		who := countsAs(s.usage.of)
		has[who] += s.usage.bytes
		upTo[s] = has[who]
	}
	slices.SortStableFunc(all, func(a, b *Session) int { return cmp.Compare(upTo[a], upTo[b]) })
}
