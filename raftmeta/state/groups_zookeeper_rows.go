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

	Coordinated   bool   // every member has a View; otherwise none has, and all share this generation
	Revision      int32  // counts the changes of views, for compare-and-set
	SharedBecause string // why it is not Coordinated although its settings allow that
	Nonconforming string // a member that did not follow its view; no views are used while it is registered

	// KafkaSide summarizes the Kafka-protocol members that the views' targets leave a share for, in the
	// coordinator's encoding.
	KafkaSide string
	// Omitted are the partitions that a shared generation's partition maps lack, because Kafka-protocol
	// members held them. Such a generation bridges the wait for a busy member.
	Omitted PartitionSet
	deleted []deletionMark // ascending by topic
}

// Shown is a registration as members see it.
type Shown struct {
	ID          string
	Placeholder bool  // stands in for Kafka-protocol members
	Node        Znode // raw registration and Stat, as they were
	View        *MemberView
}

// ShownTopic is a topic as of a generation. A zero ID means that it did not exist and is hidden.
type ShownTopic struct {
	Name       string
	ID         id.TopicID
	Partitions int32
}

// Reservation keeps a partition from everybody but the consumer whose session expired while it had it.
// Only logs below feature.PlainClaims create reservations, and the coordinator releases them immediately.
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

func (g *ZooKeeperGroup) encode(e *enc) {
	e.str(1, g.Group)
	e.i64(2, int64(g.Number))
	e.u64(3, g.Index)
	e.i64(4, int64(g.Zxid))
	e.flag(5, g.Withdrawn)
	e.flag(6, g.Complete)
	e.sub(7, g.IDs.encode)
	for _, m := range g.Members {
		e.sub(8, m.encode)
	}
	for _, t := range g.Topics {
		e.sub(9, func(e *enc) { e.str(1, t.Name); e.bytes(2, t.ID[:]); e.i64(3, int64(t.Partitions)) })
	}
	e.flag(10, g.AllTopics)
	for _, t := range g.All {
		e.put(11, []byte(t))
	}
	e.i64(12, int64(g.AllZxid))
	for _, r := range g.Reserved {
		e.sub(13, r.encode)
	}
	e.i64(14, int64(g.Strategy))
	e.flag(15, g.Coordinated)
	e.i64(16, int64(g.Revision))
	e.str(17, g.SharedBecause)
	e.str(18, g.Nonconforming)
	if len(g.Omitted) > 0 {
		e.sub(19, (&ConsumerMember{Assigned: g.Omitted}).encode)
	}
	for i := range g.deleted {
		e.sub(20, g.deleted[i].encode)
	}
	e.str(21, g.KafkaSide)
}

func (g *ZooKeeperGroup) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			g.Group = d.str()
		case 2:
			g.Number = d.i32()
		case 3:
			g.Index = d.u64()
		case 4:
			g.Zxid = id.ZXID(d.i64())
		case 5:
			g.Withdrawn = d.flag()
		case 6:
			g.Complete = d.flag()
		case 7:
			d.sub(g.IDs.decode)
		case 8:
			m := new(Shown)
			d.sub(m.decode)
			g.Members = append(g.Members, m)
		case 9:
			var t ShownTopic
			d.sub(t.decode)
			g.Topics = append(g.Topics, t)
		case 10:
			g.AllTopics = d.flag()
		case 11:
			g.All = append(g.All, d.str())
		case 12:
			g.AllZxid = id.ZXID(d.i64())
		case 13:
			r := new(Reservation)
			d.sub(r.decode)
			g.Reserved = append(g.Reserved, r)
		case 14:
			g.Strategy = d.i32()
		case 15:
			g.Coordinated = d.flag()
		case 16:
			g.Revision = d.i32()
		case 17:
			g.SharedBecause = d.str()
		case 18:
			g.Nonconforming = d.str()
		case 19:
			var sets ConsumerMember
			d.sub(sets.decode)
			g.Omitted = sets.Assigned
		case 20:
			var mark deletionMark
			d.sub(mark.decode)
			g.deleted = append(g.deleted, mark)
		case 21:
			g.KafkaSide = d.str()
		default:
			d.unknown()
		}
	}
}

func (m *Shown) encode(e *enc) {
	e.str(1, m.ID)
	e.flag(2, m.Placeholder)
	e.sub(3, m.Node.encode)
	if m.View != nil {
		e.sub(4, m.View.encode)
	}
}

func (m *Shown) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			m.ID = d.str()
		case 2:
			m.Placeholder = d.flag()
		case 3:
			d.sub(m.Node.decode)
		case 4:
			m.View = new(MemberView)
			d.sub(m.View.decode)
		default:
			d.unknown()
		}
	}
}

func (t *ShownTopic) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			t.Name = d.str()
		case 2:
			copy(t.ID[:], d.raw())
		case 3:
			t.Partitions = d.i32()
		default:
			d.unknown()
		}
	}
}

func (r *Reservation) encode(e *enc) {
	e.str(1, r.Topic)
	e.str(2, r.Name)
	e.i64(3, int64(r.Partition))
	e.str(4, r.Member)
	e.i64(5, int64(r.Session))
	e.i64(6, int64(r.TimeoutMs))
	e.i64(7, r.SinceMs)
	e.str(8, r.Host)
	e.i64(9, int64(r.Claimed))
}

func (r *Reservation) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			r.Topic = d.str()
		case 2:
			r.Name = d.str()
		case 3:
			r.Partition = d.i32()
		case 4:
			r.Member = d.str()
		case 5:
			r.Session = id.SessionID(d.i64())
		case 6:
			r.TimeoutMs = d.i32()
		case 7:
			r.SinceMs = d.i64()
		case 8:
			r.Host = d.str()
		case 9:
			r.Claimed = id.ZXID(d.i64())
		default:
			d.unknown()
		}
	}
}
