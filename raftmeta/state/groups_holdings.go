package state

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// This file looks up who holds a partition in a group. A ZooKeeper-based consumer claims one by creating the owner
// znode /consumers/<group>/owners/<topic>/<partition>. Kafka-protocol members have to respect such a znode
// (BindsMembers) if it is ephemeral, unless the group keeps the two kinds of consumer apart (SidesSeparate).

// Holding describes who holds a partition in a group. It is derived from other rows, not stored.
// Member is the Kafka-protocol member that is assigned the partition or still revoking it. Owner is
// a ZooKeeper-based consumer's owner znode (a claim). Reserved keeps the partition for such a
// consumer after its session expired.
//
// Apply rejects a claim of a member's partition, and the assignment of a claimed or reserved one.
type Holding struct {
	Member   *Member
	ByLeader bool // the group's leader assigns: its members may have any partition of their topics
	Owner    *Znode
	Consumer string // id of the owner
	Reserved *Reservation
}

// Holding returns who has a partition.
func (v *View) Holding(group, topic string, partition int32) (h Holding) {
	r := holders{v.groups.rows, v.topics.rows, v.brokers.rows, v.znodes.rows, v.meta.Level}
	h.Member, h.ByLeader = r.member(group, topic, partition)
	if v.SidesSeparate(group) {
		return h
	}
	row, _ := v.ZooKeeperGroup(group)
	h.Owner = v.newestOwner(group, topic, partition)
	// pykafka on Python 3 names the directory of its claims b'topic'.
	h.Reserved = cmp.Or(row.Reservation(topic, partition), row.Reservation("b'"+topic+"'", partition))
	if h.Owner != nil {
		h.Consumer = v.consumerOf(group, h.Owner)
	}
	return h
}

// newestOwner returns a partition's owner znode, or nil. pykafka abandons older ones.
func (v *View) newestOwner(group, topic string, partition int32) (newest *Znode) {
	r := holders{v.groups.rows, v.topics.rows, v.brokers.rows, v.znodes.rows, v.meta.Level}
	for _, dir := range []string{topic, "b'" + topic + "'"} {
		r.owners(group, dir, partition, func(_ string, z *Znode) bool {
			if newest == nil || z.Stat.Czxid > newest.Stat.Czxid {
				newest = z
			}
			return true
		})
	}
	return newest
}

// consumerOf returns the registered consumer that an owner znode names as <id> or <id>-<thread>. It
// falls back to the session's consumer, and then to the znode's data.
func (v *View) consumerOf(group string, owner *Znode) string {
	says := string(owner.Data)
	for _, consumer := range []string{says, says[:max(0, strings.LastIndexByte(says, '-'))]} {
		if _, ok := v.Znode(GroupDir(group) + "/ids/" + consumer); ok && consumer != "" {
			return consumer
		}
	}
	consumer, _ := v.MemberOf(owner.Stat.Session(), group)
	return cmp.Or(consumer, says)
}

// Claimed returns the sorted partitions of a group's ZooKeeper-based consumers, by consumer and
// topic. It includes those of a separate ZooKeeper side.
func (v *View) Claimed(group string) map[string]map[string][]int32 {
	claimed := map[string]map[string][]int32{}
	v.GroupOwners(group, func(dir, name string, z *Znode) {
		partition, pykafka := claimPartition(name)
		if partition < 0 || !v.BindsMembers(z) || pykafka && v.superseded(group, OwnersTopic(dir), partition, z) {
			return
		}
		consumer, topic := v.consumerOf(group, z), OwnersTopic(dir)
		if claimed[consumer] == nil {
			claimed[consumer] = map[string][]int32{}
		}
		if at, twice := slices.BinarySearch(claimed[consumer][topic], partition); !twice { // pykafka claims it once per leader
			claimed[consumer][topic] = slices.Insert(claimed[consumer][topic], at, partition)
		}
	})
	return claimed
}

// superseded reports whether a partition has a newer owner znode than z.
func (v *View) superseded(group, topic string, partition int32, z *Znode) bool {
	newest := v.newestOwner(group, topic, partition)
	return newest != nil && newest.Stat.Czxid > z.Stat.Czxid
}

// HasOwners reports whether a group has owner znodes, those of tools included.
func (v *View) HasOwners(group string) bool {
	z, ok := v.Znode(GroupDir(group) + "/owners")
	return ok && z.Stat.Children > 0
}

// ByMember reports whether a member by JoinGroup or ConsumerGroupHeartbeat has the partition, or
// may have it.
func (h Holding) ByMember() bool { return h.Member != nil || h.ByLeader }

// Session returns the owner's session, or 0.
func (h Holding) Session() id.SessionID {
	if h.Owner == nil {
		return 0
	}
	return h.Owner.Stat.Session()
}

// Holder returns the consumer group member that holds a partition, or nil. The assignments of
// classic groups are opaque.
func (g *Group) Holder(t id.TopicID, partition int32) *Member {
	for _, m := range g.Members {
		if m.Consumer != nil && m.Consumer.Held(t, partition) {
			return m
		}
	}
	return nil
}

// holders looks up partition ownership in the tables of either a View or a State.
type holders struct {
	groups  *tree[*Group]
	topics  *tree[*Topic]
	brokers *tree[*Broker]
	znodes  *tree[*Znode]
	level   uint32
}

// member returns the Kafka-protocol member that holds a partition. byLeader means that the
// assignment is not known here, so any member may hold it.
func (r holders) member(group, topic string, partition int32) (m *Member, byLeader bool) {
	g, ok := r.groups.Get(group)
	if !ok || len(g.Members) == 0 {
		return nil, false
	}
	if t, ok := r.topics.Get(topic); ok {
		m = g.Holder(t.ID, partition)
	}
	return m, !g.Consumer && (oldLevelHoldsEveryTopic(r.level) || g.mayConsume(topic))
}

// owner returns the owner znode of a partition below the directory of a topic, nil if there is none.
func (r holders) owner(group, dir string, partition int32) (found *Znode) {
	r.owners(group, dir, partition, func(_ string, z *Znode) bool { found = z; return false })
	return found
}

// owners calls fn for each owner znode of a partition in a topic's directory, until fn returns
// false. Names are <partition> or, for pykafka, <leader>-<partition>.
func (r holders) owners(group, dir string, partition int32, fn func(name string, z *Znode) bool) {
	path, number := GroupDir(group)+"/owners/"+dir, strconv.Itoa(int(partition))
	if d, ok := r.znodes.Get(znodeKey(path)); !ok || d.Stat.Children == 0 {
		return
	}
	look := func(name string) bool {
		z, ok := r.znodes.Get(znodeKey(path + "/" + name))
		return !ok || fn(name, z)
	}
	if look(number) {
		walk(r.brokers, "", func(b *Broker) bool { return look(strconv.Itoa(int(b.ID)) + "-" + number) })
	}
}

// zooKeeperOwner returns the ZooKeeper-based consumer that owns or has reserved a partition, or "".
// It ignores other owner names, since libraries that use them cannot join mixed groups.
func (s *groupsOwner) zooKeeperOwner(group, topic string, partition int32) string {
	path := GroupDir(group) + "/owners/" + topic + "/" + strconv.Itoa(int(partition))
	if z, ok := s.read.znodes.get(znodeKey(path)); ok && z.bindsMembers(s.meta.Level) {
		return Clip(z.Data)
	}
	row, _ := s.zooKeeperGroups.get(group)
	if r := row.Reservation(topic, partition); r != nil {
		return Clip(r.Member)
	}
	return ""
}
