package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// Sessions keep two things for clients that are in no row, and so are not weighed with the metadata: ids that were given out, and offsets of tasks. Both
// may be lost. A member whose id is unknown asks for another, and without offsets a task may be given to a member that has less of its state.
// So nobody is refused when they take too much: those who have most lose their oldest.

// kept is the weight of what a session keeps.
type memoryUsage struct {
	of    owner
	bytes int
	order int
}

type owner struct{ principal, host string }

// About what a session and the memory of its group take, and an offset of a task, without their names.
const (
	idSize         = 1 << 10
	taskOffsetSize = 40
)

// GiveID begins the session of an id that no member has joined with.
func (c *Groups) GiveID(g *Group, k *core.KafkaRequest, member string, timeout time.Duration) {
	c.StartSession(g, member, timeout)
	s := g.Sessions[member]
	s.Pending = true
	c.charge(s, k, idSize+len(g.Name)+len(member))
}

// KeepOffsets keeps how far the state of a member's tasks goes, and how far it could go.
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

func (c *Groups) charge(s *Session, k *core.KafkaRequest, bytes int) {
	c.usageBytes += bytes - s.usage.bytes
	c.usageOrder++
	s.usage = memoryUsage{owner{k.Principal, k.Host}, bytes, c.usageOrder}
	if most := max(c.Config.MaxMetadata/16, 1<<20); c.Config.MaxMetadata > 0 && c.usageBytes > most {
		c.evictTo(most / 2) // it looks at all sessions, and must be rare
	}
}

// keepOnly shares some bytes out evenly among principals, and the share of each among its addresses.
func (c *Groups) evictTo(most int) {
	var all []*Session
	for _, g := range c.All {
		g.Sessions = maps.Collect(maps.All(g.Sessions)) // a map keeps the room of what was deleted
		for _, s := range g.Sessions {
			if s.usage.bytes > 0 {
				all = append(all, s)
			}
		}
	}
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

// inTurns sorts sessions by how many bytes their owner has up to each.
func sortByOwnerUsage(all []*Session, countsAs func(owner) owner) {
	has, upTo := map[owner]int{}, make(map[*Session]int, len(all))
	for _, s := range all {
		who := countsAs(s.usage.of)
		has[who] += s.usage.bytes
		upTo[s] = has[who]
	}
	slices.SortStableFunc(all, func(a, b *Session) int { return cmp.Compare(upTo[a], upTo[b]) })
}
