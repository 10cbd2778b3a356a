package state

import "github.com/barnabas-mq/barnabas/internal/base/id"

// This file tells when a ZooKeeper-based consumer's request should wait for a partition to change hands. Each
// rebalance has a generation (ZooKeeperGroup), the frozen list of members and topics that the consumers see unless it
// is Withdrawn. It is Complete once the rebalance has ended, and Coordinated if the coordinator assigns the
// partitions. A claim is an owner znode, and one whose Czxid is not after the generation's Zxid is from before the
// rebalance.

// GivesUp reports whether a consumer on host is about to release a partition: a rebalance is in
// progress and its claim predates it. The host must match because unrelated clients may use the
// group's name as their client ID.
func (v *View) GivesUp(group, host, topic string, partition int32) bool {
	if v.zooKeeperGroups.size() == 0 {
		return false
	}
	g, ok := v.ZooKeeperGroup(group)
	// A rebalance is in progress only while members are shown a generation that is not complete.
	if !ok || g.Number == 0 || g.Withdrawn || g.Complete {
		return false
	}
	h := v.Holding(group, topic, partition)
	if h.Session() == 0 || !h.Owner.releasesEagerly() || h.Owner.Stat.Czxid > g.rebalancesSince(h.Consumer) {
		return false
	}
	owner, ok := v.Session(h.Session())
	return ok && owner.Host == host
}

// OffsetAwaited reports whether a member's offset read must wait: the previous generation's owner
// has yet to release the partition, it is reserved for another consumer, or a transaction has a
// pending offset for it.
func (v *View) OffsetAwaited(s id.SessionID, group, topic string, partition int32) bool {
	if v.Generation(s, group) == nil {
		return false
	}
	_, waits := v.OffsetWaits(s, group, topic, partition)
	return waits
}

// OffsetWaits reports whether an offset read must wait, and for which session (0 for a reservation
// or transaction). s is the reader's session, or 0 if unknown. An unknown reader waits only while
// the generation is incomplete.
func (v *View) OffsetWaits(s id.SessionID, group, topic string, partition int32) (by id.SessionID, waits bool) {
	g, ok := v.ZooKeeperGroup(group)
	showsGeneration := ok && g.Number != 0 && !g.Withdrawn
	if !showsGeneration || !v.GateOn(group, GateOffset) {
		return 0, false
	}
	if unknownReader := s == 0; unknownReader && g.Complete {
		return 0, false
	}
	h := v.Holding(group, topic, partition)
	if h.Owner != nil {
		by = h.Session()
		if g.Coordinated {
			return by, false // a member view shows a partition only after its release
		}
		otherSession := by != 0 && by != s
		earlierGeneration := h.Owner.Stat.Czxid <= g.Zxid
		return by, otherSession && earlierGeneration && h.Owner.releasesEagerly()
	}
	if member, _ := v.MemberOf(s, group); h.Reserved != nil && h.Reserved.Member != member {
		return 0, true
	}
	_, staged := v.OffsetStaged(group, topic, partition)
	return 0, staged && !h.ByMember()
}

// releasesEagerly reports whether the owner releases all partitions before it claims again. pykafka
// and wvanbergen do not: they read offsets after claiming, and pykafka keeps partitions that stay
// assigned to it.
func (z *Znode) releasesEagerly() bool {
	return z.Dialect == DialectJVM || z.Dialect == DialectKafkaNode
}
