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
	resetMarks []resetMark // ascending (groups_reset.go)
	eviction   *eviction   // nil if no live reset has removed members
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

// Clip shortens client-supplied text for history records and error messages.
func Clip[T string | []byte](s T) string { return clip(s, 200) }

// clip truncates s to most bytes of valid UTF-8, which protobuf requires of strings.
func clip[T string | []byte](s T, most int) string {
	if len(s) > most {
		return strings.ToValidUTF8(string(s[:most]), "") + "..."
	}
	return strings.ToValidUTF8(string(s), "?")
}
