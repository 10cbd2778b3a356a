package state

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// ZooKeeperGroup is the coordinator's state for a group's ZooKeeper-based members. It holds the current
// generation, a frozen copy of registrations and topics that members see instead of the live tree,
// and the partitions reserved for expired sessions.
type ZooKeeperGroup struct {
	Group     string
	Number    int32    // of the generation; 0: there never was one
	Index     uint64   // of the entry that published it
	Zxid      id.ZXID  // of that change: a claim with a later Czxid was made in this generation
	Withdrawn bool     // members see the live tree
	Complete  bool     // the rebalance has finished, so new joins are admitted
	IDs       Stat     // of /consumers/<group>/ids as members see it
	Members   []*Shown // ascending by id
	Topics    []ShownTopic
	AllTopics bool     // All is shown in place of the list of topics
	All       []string // ascending
	AllZxid   id.ZXID  // when All last changed
	Reserved  []*Reservation
	Strategy  int32 // possible assignment strategies, in the coordinator's encoding

	Coordinated   bool   // every member has a MemberView; otherwise none has, and all share this generation
	Revision      int32  // counts the changes of member views, for compare-and-set
	SharedBecause string // why it is not Coordinated although its settings allow that; for display only
	Nonconforming string // a member that did not follow its member view; there are none while it is registered

	nonconformity Nonconformity // what that member did; 0 below GroupFieldsLevel
	kafkaDigest   string        // see KafkaSide
	kafkaDecides  bool          // see KafkaSide

	// Omitted are the partitions that a shared generation's partition maps lack, because Kafka-protocol
	// members held them. Such a generation lets the consumers continue while a member is slow to release them.
	Omitted PartitionSet
	deleted []deletionMark // the topics of earlier generations that were deleted, ascending
}

// Nonconformity is the way in which a member did not follow its member view. The values are stored.
type Nonconformity uint8

const (
	// StrayClaims means that it did not claim its assigned partitions as the JVM consumer does.
	StrayClaims Nonconformity = 1
	// ListenerFailed means that its rebalance failed. Only a row from below GroupFactsLevel starts with this value:
	// since then, such a failure sets setting.LegacyFallbackKey.
	ListenerFailed Nonconformity = 2
)

// Nonconformity returns what the member in Nonconforming did.
func (g *ZooKeeperGroup) Nonconformity() Nonconformity {
	if g.nonconformity == 0 {
		return parseOldNonconformity(g.SharedBecause)
	}
	return g.nonconformity
}

// KafkaSide is what the targets in a group's member views assume of its Kafka-protocol members. It is stored for the
// coordinator, and is zero without such members.
type KafkaSide struct {
	Digest          string // changes when those members need another share of the partitions
	DecidesAssignor bool   // their assignor is the group's
}

// KafkaSide returns the value that was stored with the member views, or zero if there are none.
func (g *ZooKeeperGroup) KafkaSide() KafkaSide {
	switch {
	case !g.HasMemberViews():
		return KafkaSide{}
	case g.kafkaDecides:
		return KafkaSide{Digest: g.kafkaDigest, DecidesAssignor: true}
	}
	return parseOldKafkaSide(g.kafkaDigest)
}

// Shown is a registration as members see it.
type Shown struct {
	ID          string
	Placeholder bool  // stands in for Kafka-protocol members
	Node        Znode // raw registration and Stat, as they were
	MemberView  *MemberView
}

// ShownTopic is a topic as of a generation. A zero ID means that it did not exist and is hidden.
type ShownTopic struct {
	Name       string
	ID         id.TopicID
	Partitions int32
}

// Reservation keeps a partition from everybody but the consumer whose session expired while it had it.
// Only logs below PlainClaimsLevel create reservations, and the coordinator releases them immediately.
type Reservation struct {
	Topic     string // as in the owner's path: pykafka may write b'topic'
	Name      string // of the owner znode
	Partition int32
	Member    string // consumer id
	Host      string // of its session
	Session   id.SessionID
	TimeoutMs int32   // of its session: a reservation lasts no longer
	SinceMs   int64   // cluster clock
	Claimed   id.ZXID // when its owner had claimed it
}

// Generation returns the last published generation, or 0.
func (g *ZooKeeperGroup) Generation() int32 {
	if g == nil {
		return 0
	}
	return g.Number
}

// Shows returns the registration of an id, nil if it is not shown.
func (g *ZooKeeperGroup) Shows(memberID string) *Shown {
	if g == nil {
		return nil
	}
	i, ok := slices.BinarySearchFunc(g.Members, memberID, func(m *Shown, id string) int { return cmp.Compare(m.ID, id) })
	if !ok {
		return nil
	}
	return g.Members[i]
}

// Topic returns a topic as members see it, or false if the generation does not cover it.
func (g *ZooKeeperGroup) Topic(name string) (t ShownTopic, ok bool) {
	if g == nil {
		return ShownTopic{}, false
	}
	i, ok := slices.BinarySearchFunc(g.Topics, name, func(t ShownTopic, name string) int { return cmp.Compare(t.Name, name) })
	if !ok {
		return ShownTopic{}, false
	}
	return g.Topics[i], true
}

// PartitionsOf returns the partitions in a topic's map of a shared generation.
func (g *ZooKeeperGroup) PartitionsOf(t ShownTopic) []int32 {
	return slices.DeleteFunc(AllPartitions(t.Partitions), func(n int32) bool { return g.Omitted.Has(TopicIDPartition{t.ID, n}) })
}

// Placeholders reports whether the generation has stand-ins for Kafka-protocol members.
func (g *ZooKeeperGroup) Placeholders() bool {
	return g != nil && slices.ContainsFunc(g.Members, func(m *Shown) bool { return m.Placeholder })
}

// Reservation returns a partition's reservation, or nil.
func (g *ZooKeeperGroup) Reservation(topic string, partition int32) *Reservation {
	if g == nil {
		return nil
	}
	for _, r := range g.Reserved {
		if r.Partition == partition && r.Topic == topic {
			return r
		}
	}
	return nil
}
