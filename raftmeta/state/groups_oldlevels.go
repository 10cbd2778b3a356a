package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file has what groups do at older feature levels: see "Feature levels" in doc.go.
//
// A node replays each entry by the rules of its level, so those must stay. A claim is a ZooKeeper-based consumer's
// owner znode, and a gate is a safeguard for such consumers that an operator can switch off.

// oldLevelCountsPersistentZnodes reports whether persistent registrations and owner znodes count as those
// of running consumers.
func oldLevelCountsPersistentZnodes(level uint32) bool { return level < liveConsumersLevel }

// oldLevelHoldsEveryTopic reports whether the members of a group whose assignment is not known here are
// taken to hold the partitions of all topics, even of those to which none subscribes.
func oldLevelHoldsEveryTopic(level uint32) bool { return level < UnrelatedConsumersLevel }

// oldLevelMarksForJVMLookalikes reports whether every member with DialectJVM causes a deletionMark.
func oldLevelMarksForJVMLookalikes(level uint32) bool { return level < exactJVMConsumersLevel }

// oldLevelGatesEveryLibrary reports whether the gates ignore which client library wrote a znode.
func (s *groupsOwner) oldLevelGatesEveryLibrary() bool { return s.meta.Level < PlainClaimsLevel }

// Below PlainClaimsLevel, the partitions of an expired session are reserved for its consumer, until
// ReleaseOwners or the next claim ends the reservation. A reservation can outlast a raise of the level,
// so the code that reads or ends one runs at every level.

// oldLevelCheckClaim rejects a claim of a partition that has an owner znode under another name, or is
// reserved for another consumer.
func (s *groupsOwner) oldLevelCheckClaim(session int64, c *statepb.ClaimOwner) *statepb.Result {
	partition, _ := claimPartition(c.Name)
	if partition < 0 || s.meta.Level >= PlainClaimsLevel {
		return nil
	}
	var taken *statepb.Result
	s.holders().owners(c.Group, c.Topic, partition, func(name string, z *Znode) bool {
		if name != c.Name && z.Stat.EphemeralOwner != session {
			taken = s.refuse(statepb.Code_NODE_EXISTS, "partition %d of %s has an owner: %s/owners/%s/%s",
				partition, c.Topic, GroupDir(c.Group), c.Topic, name)
		}
		return taken == nil
	})
	if taken != nil {
		return taken
	}
	g, _ := s.zooKeeperGroups.get(c.Group)
	if r := g.Reservation(c.Topic, partition); r != nil && s.read.gateOn(c.Group, GateReservation) {
		if member, ok := s.read.memberOf(session, c.Group); !ok || member != r.Member {
			return s.refuse(statepb.Code_NODE_EXISTS, "partition %d of %s is reserved for %s, whose session expired",
				partition, c.Topic, r.Member)
		}
	}
	return nil
}

// owned lists a session's partitions in one group, collected before its ephemerals are deleted.
type owned struct {
	group   string
	reserve []*Reservation
}

// oldLevelReservations lists an expiring session's partitions in groups with GateReservation on.
func (s *groupsOwner) oldLevelReservations(ses *Session) []owned {
	if s.meta.Level >= PlainClaimsLevel {
		return nil
	}
	var all []owned
	keys, _ := s.read.ephemerals.collect(ephemeralKey(int64(ses.ID), "/consumers/"))
	for _, k := range keys {
		path := k[8:] // after the session ID
		p := ParsePath(path)
		if p.Kind != PathOwner {
			continue
		}
		member, ok := s.read.memberOf(int64(ses.ID), p.Group)
		z, there := s.read.znodes.get(znodeKey(path))
		if !ok || !there || z.Partition < 0 || !s.read.gateOn(p.Group, GateReservation) {
			continue
		}
		if n := len(all); n == 0 || all[n-1].group != p.Group {
			all = append(all, owned{group: p.Group})
		}
		o := &all[len(all)-1]
		o.reserve = append(o.reserve, &Reservation{
			Topic:     p.Topic,
			Name:      p.Name,
			Partition: z.Partition,
			Member:    member,
			Host:      ses.Host,
			Session:   ses.ID,
			TimeoutMs: ses.TimeoutMs,
			SinceMs:   s.meta.ClockMs,
			Claimed:   z.Stat.Czxid,
		})
	}
	return all
}

// reserve keeps what an expired session owned.
func (s *groupsOwner) reserve(all []owned) {
	for _, o := range all {
		g := ZooKeeperGroup{Group: o.group}
		if old, ok := s.zooKeeperGroups.get(o.group); ok {
			g = *old
		}
		g.Reserved = append(slices.Clone(g.Reserved), o.reserve...)
		s.zooKeeperGroups.put(o.group, &g)
		s.changed(Change{Kind: GroupChanged, Group: o.group})
	}
}

// unreserve drops the matching reservations, and the ZooKeeperGroup row if that leaves it empty.
func (s *groupsOwner) unreserve(group string, drop func(*Reservation) bool) {
	old, ok := s.zooKeeperGroups.get(group)
	if !ok || !slices.ContainsFunc(old.Reserved, drop) {
		return
	}
	g := *old
	g.Reserved = slices.DeleteFunc(slices.Clone(old.Reserved), drop)
	if g.Number == 0 && len(g.Reserved) == 0 {
		s.zooKeeperGroups.del(group)
	} else {
		s.zooKeeperGroups.put(group, &g)
	}
	s.changed(Change{Kind: GroupChanged, Group: group})
}

func (s *groupsOwner) releaseOwners(c *statepb.ReleaseOwners) *statepb.Result {
	s.unreserve(c.Group, func(r *Reservation) bool {
		return int64(r.Session) == c.Session && slices.ContainsFunc(c.Owned, func(o *statepb.OwnedPartition) bool {
			return o.Topic == r.Topic && o.Partition == r.Partition
		})
	})
	return &statepb.Result{Zxid: int64(s.meta.ZXID)}
}
