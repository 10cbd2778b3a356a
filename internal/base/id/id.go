// Package id defines the identifier and epoch types that packages share. All are plain values.
package id

import (
	"encoding/hex"
	"fmt"
)

// BrokerID names a broker: 0 to 2^31-1; -1 means none (as in Kafka).
type BrokerID int32

// NoBroker is the absence of a broker, for example of a partition leader.
const NoBroker BrokerID = -1

// BrokerEpoch identifies one run of a broker (KIP-380, KIP-903). It is the Raft index of its
// registration or slightly above, so it must not be compared with an Index.
type BrokerEpoch uint64

// LeaderEpoch counts the leaders of one partition, from 0 (KIP-101).
type LeaderEpoch int32

// PartitionEpoch counts the changes to a partition's metadata, from 0 (KIP-497).
type PartitionEpoch int32

// Offset is a record's position in its partition, from 0.
type Offset int64

// Index is a Raft log index, from 1; Term a Raft term, from 1.
type (
	Index uint64
	Term  uint64
)

// ZXID orders the changes that ZooKeeper clients can see, and advances independently of Index. Czxid and Mzxid
// are the zxids of a znode's creation and last change.
type ZXID int64

// SessionID names a ZooKeeper session; never 0 or -1.
type SessionID int64

// TopicID is a topic's UUID: a deleted topic's name may return, its id never does.
type TopicID [16]byte

func (t TopicID) String() string { return hex.EncodeToString(t[:]) }

// GroupID and MemberID name a consumer group and one of its members.
type (
	GroupID  string
	MemberID string
)

// DirectoryID is the random id made with a data directory; it is the Raft server id.
type DirectoryID string

// TopicPartition names one partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// Operand returns the partition as the subcommands take it, such as orders:3.
func (tp TopicPartition) Operand() string { return fmt.Sprint(tp.Topic, ":", tp.Partition) }
