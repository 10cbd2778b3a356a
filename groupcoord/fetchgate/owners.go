package fetchgate

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// ownerCache remembers which sessions at a host own the partitions that a connection fetches. An old
// consumer lists all of them in every fetch, and owners change only in a rebalance.
type ownerCache struct {
	current     func(*state.View) bool // whether the maps describe a view; nil while they are empty
	host        string
	byPartition map[id.TopicPartition][]*owner
	owners      map[ownerKey]*owner
}

type ownerKey struct {
	group   string
	session id.SessionID
}

// owner is a session that owns partitions in a group.
type owner struct {
	ownerKey
	member *state.Session // as of the latest fetch; nil unless it is a member of the group
}

// refresh looks up the session again, because it can end or leave the group without a change that invalidates
// the cache. It counts as a member if it reads the group's generation, or has a registration from a known
// client library.
func (o *owner) refresh(v *state.View) {
	o.member = nil
	if s, ok := v.Session(o.session); ok && (v.Generation(s.ID, o.group) != nil || v.MemberDialect(s.ID, o.group) != state.DialectUnknown) {
		o.member = s
	}
}

// appendClaims appends the fetched partitions that a group member at the fetch's host owns.
func (c *ownerCache) appendClaims(claims []claim, v *state.View, f Fetch) []claim {
	if !v.HasClaims() {
		*c = ownerCache{}
		return claims
	}
	if c.current == nil || !c.current(v) || c.host != f.Host {
		*c = ownerCache{
			current:     v.SameClaims(),
			host:        f.Host,
			byPartition: map[id.TopicPartition][]*owner{},
			owners:      map[ownerKey]*owner{},
		}
	}
	for _, o := range c.owners {
		o.refresh(v)
	}
	for _, p := range f.Positions {
		owners, known := c.byPartition[p.TopicPartition]
		if !known {
			owners = c.load(v, p.TopicPartition)
		}
		for _, o := range owners {
			if o.member != nil {
				claims = append(claims, claim{p, o.group, o.member})
			}
		}
	}
	return claims
}

func (c *ownerCache) load(v *state.View, tp id.TopicPartition) (owners []*owner) {
	v.ClaimsFrom(c.host, tp.Topic, tp.Partition, func(group string, s *state.Session) {
		key := ownerKey{group, s.ID}
		if c.owners[key] == nil {
			c.owners[key] = &owner{ownerKey: key}
			c.owners[key].refresh(v)
		}
		owners = append(owners, c.owners[key])
	})
	c.byPartition[tp] = owners
	return owners
}
