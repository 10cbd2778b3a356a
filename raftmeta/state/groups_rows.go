package state

import "strings"

// Group holds a group's Kafka-protocol members, generation and assignment, and a version that
// covers members of every kind. ZooKeeper-based members and owners are Znodes below
// /consumers/<name>, and offsets are separate rows.
type Group struct {
	Name    string
	Version uint64 // Raft index of the last change of members or owners, for compare-and-set

	Generation   int32 // 0 if the group never had Kafka-protocol members
	State        GroupState
	ProtocolType string // "consumer", "connect", ...: of the last members
	Protocol     string // that all members chose; "" without members
	Leader       string // id of the member that assigns
	Members      []*Member
	Rebalances   []*Rebalance // the last ones, oldest first

	// Consumer marks a KIP-848 group. Generation is then the group epoch, Protocol the assignor,
	// and State GroupEmpty or GroupStable. Member.Consumer is set even for classic members.
	Consumer bool
	// Subscribed is a digest of the topics that the members of a consumer group read, as they were
	// when it was assigned.
	Subscribed uint64
	// Streams is set in a streams group (KIP-1071): the coordinator assigns tasks. Generation and
	// State are as in a consumer group, and each member has its Streams part. Subscribed is of the
	// topics that the topology names.
	Streams *StreamsGroup

	// Share marks a share group (KIP-932), even an empty one. Generation is the epoch of the group
	// and all members, and Member.Share is set. State and Subscribed are as in a consumer group.
	Share bool

	// EmptySinceMs is the cluster clock when the last member of any kind left, and 0 only while
	// there are members. It is negative for a group that was last used before its import.
	EmptySinceMs int64

	departures []departure // of ZooKeeper-based consumers, oldest first
}

// Coordinated reports whether the coordinator assigns the group.
func (g *Group) Coordinated() bool { return g.Consumer || g.Streams != nil || g.Share }

// ByKafka reports whether the group has ever had Kafka-protocol members.
func (g *Group) ByKafka() bool { return g.Generation > 0 }

// Member returns a Kafka-protocol member by ID, or nil.
func (g *Group) Member(memberID string) *Member {
	if g == nil {
		return nil
	}
	for _, m := range g.Members {
		if m.ID == memberID {
			return m
		}
	}
	return nil
}

// Instance returns the static member that has a group.instance.id, nil if there is none.
func (g *Group) Instance(instance string) *Member {
	if g == nil || instance == "" {
		return nil
	}
	for _, m := range g.Members {
		if m.Instance == instance {
			return m
		}
	}
	return nil
}

// GroupState is the replicated rebalance state of a group.
type GroupState uint8

// The start of a rebalance normally exists only in the coordinator's memory, and the generation
// stays valid. If members were removed, GroupPreparing is stored so that the next coordinator
// continues the rebalance.
const (
	GroupEmpty GroupState = iota
	GroupCompleting
	GroupStable
	GroupPreparing
)

// Member is a Kafka-protocol group member.
type Member struct {
	ID          string
	Instance    string // group.instance.id; "": dynamic
	Client      string // client id
	Host        string
	SessionMs   int32
	RebalanceMs int32
	Protocols   []GroupProtocol // preferred first
	Assignment  []byte          // opaque; nil while the group is completing
	Consumer    *ConsumerMember // in a consumer group
	Streams     *StreamsMember  // in a streams group
	Share       *ShareMember    // in a share group
	Principal   string          // limits a regex or classic subscription to authorized topics

	bytes int // cached size(), needed on every change of the group
}

// GroupProtocol is a protocol name and its metadata from JoinGroup.
type GroupProtocol struct {
	Name     string
	Metadata []byte // opaque
}

// Rebalance is an entry in a group's rebalance history.
type Rebalance struct {
	WallMs        int64 // for display only
	Generation    int32
	Cause         string // a keyword from a small set
	Text          string // with member, client and address
	Before, After int32  // members
	Joined, Left  []string
	WaitedMs      int64
	WaitedFor     string
	Kind          string   // KindZooKeeper; "": classic or consumer members
	Holds         []string // requests that were held for it
	Moved         []string // partitions that the coordinator reassigned among ZooKeeper-based consumers
}

// Clip shortens client-supplied text for history records and error messages.
func Clip[T string | []byte](s T) string { return clip(s, 200) }

// clip truncates s to most bytes of valid UTF-8, which protobuf requires of strings.
func clip[T string | []byte](s T, most int) string {
	if len(s) > most {
		return strings.ToValidUTF8(string(s[:most]), "") + "..."
	}
	return strings.ToValidUTF8(string(s), "?")
}

// MaxRebalances bounds how many Rebalances a group keeps.
const MaxRebalances = 100

func (g *Group) encode(e *enc) {
	e.str(1, g.Name)
	e.u64(2, g.Version)
	e.i64(3, int64(g.Generation))
	e.u64(4, uint64(g.State))
	e.str(5, g.ProtocolType)
	e.str(6, g.Protocol)
	e.str(7, g.Leader)
	for _, m := range g.Members {
		e.sub(8, m.encode)
	}
	for _, r := range g.Rebalances {
		e.sub(9, r.encode)
	}
	e.flag(10, g.Consumer)
	e.u64(11, g.Subscribed)
	if g.Streams != nil {
		e.sub(12, g.Streams.encode)
	}
	e.flag(13, g.Share)
	e.i64(20, g.EmptySinceMs)
	for i := range g.departures {
		e.sub(21, g.departures[i].encode)
	}
}

func (g *Group) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			g.Name = d.str()
		case 2:
			g.Version = d.u64()
		case 3:
			g.Generation = d.i32()
		case 4:
			g.State = GroupState(d.u64())
		case 5:
			g.ProtocolType = d.str()
		case 6:
			g.Protocol = d.str()
		case 7:
			g.Leader = d.str()
		case 8:
			m := new(Member)
			d.sub(m.decode)
			g.Members = append(g.Members, m)
		case 9:
			r := new(Rebalance)
			d.sub(r.decode)
			g.Rebalances = append(g.Rebalances, r)
		case 10:
			g.Consumer = d.flag()
		case 11:
			g.Subscribed = d.u64()
		case 12:
			g.Streams = new(StreamsGroup)
			d.sub(g.Streams.decode)
		case 13:
			g.Share = d.flag()
		case 20:
			g.EmptySinceMs = d.i64()
		case 21:
			var left departure
			d.sub(left.decode)
			g.departures = append(g.departures, left)
		default:
			d.unknown()
		}
	}
}

func (m *Member) encode(e *enc) {
	e.str(1, m.ID)
	e.str(2, m.Instance)
	e.str(3, m.Client)
	e.str(4, m.Host)
	e.i64(5, int64(m.SessionMs))
	e.i64(6, int64(m.RebalanceMs))
	for _, p := range m.Protocols {
		e.sub(7, func(e *enc) { e.str(1, p.Name); e.bytes(2, p.Metadata) })
	}
	e.bytes(8, m.Assignment)
	if m.Consumer != nil {
		e.sub(9, m.Consumer.encode)
	}
	if m.Streams != nil {
		e.sub(10, m.Streams.encode)
	}
	if m.Share != nil {
		e.sub(11, m.Share.encode)
	}
	e.str(12, m.Principal)
}

func (m *Member) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			m.ID = d.str()
		case 2:
			m.Instance = d.str()
		case 3:
			m.Client = d.str()
		case 4:
			m.Host = d.str()
		case 5:
			m.SessionMs = d.i32()
		case 6:
			m.RebalanceMs = d.i32()
		case 7:
			var p GroupProtocol
			d.sub(func(d *dec) {
				for d.next() {
					switch d.num {
					case 1:
						p.Name = d.str()
					case 2:
						p.Metadata = d.copy()
					default:
						d.unknown()
					}
				}
			})
			m.Protocols = append(m.Protocols, p)
		case 8:
			m.Assignment = d.copy()
		case 9:
			m.Consumer = new(ConsumerMember)
			d.sub(m.Consumer.decode)
		case 10:
			m.Streams = new(StreamsMember)
			d.sub(m.Streams.decode)
		case 11:
			m.Share = new(ShareMember)
			d.sub(m.Share.decode)
		case 12:
			m.Principal = d.str()
		default:
			d.unknown()
		}
	}
	m.bytes = m.size()
}

func (r *Rebalance) encode(e *enc) {
	e.i64(1, r.WallMs)
	e.i64(2, int64(r.Generation))
	e.str(3, r.Cause)
	e.str(4, r.Text)
	e.i64(5, int64(r.Before))
	e.i64(6, int64(r.After))
	for _, m := range r.Joined {
		e.put(7, []byte(m))
	}
	for _, m := range r.Left {
		e.put(8, []byte(m))
	}
	e.i64(9, r.WaitedMs)
	e.str(10, r.WaitedFor)
	e.str(11, r.Kind)
	for _, h := range r.Holds {
		e.put(12, []byte(h))
	}
	for _, m := range r.Moved {
		e.put(13, []byte(m))
	}
}

func (r *Rebalance) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			r.WallMs = d.i64()
		case 2:
			r.Generation = d.i32()
		case 3:
			r.Cause = d.str()
		case 4:
			r.Text = d.str()
		case 5:
			r.Before = d.i32()
		case 6:
			r.After = d.i32()
		case 7:
			r.Joined = append(r.Joined, d.str())
		case 8:
			r.Left = append(r.Left, d.str())
		case 9:
			r.WaitedMs = d.i64()
		case 10:
			r.WaitedFor = d.str()
		case 11:
			r.Kind = d.str()
		case 12:
			r.Holds = append(r.Holds, d.str())
		case 13:
			r.Moved = append(r.Moved, d.str())
		default:
			d.unknown()
		}
	}
}
