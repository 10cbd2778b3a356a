package state

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// OffsetOrigin says by which protocol an offset was last committed.
type OffsetOrigin uint8

// FromZnode includes OffsetCommit v0, which Kafka writes to ZooKeeper.
const (
	FromZnode OffsetOrigin = iota + 1
	FromKafka
)

// Offset is a group's committed offset of one partition. If the group's sides are shared, the one row is both
// what OffsetFetch returns and the offset's znode, whose Stat is in the fields from Czxid to Version.
type Offset struct {
	Partition    int32
	Offset       id.Offset
	LeaderEpoch  id.LeaderEpoch // -1: none
	CommittedMs  int64          // cluster clock
	RetentionMs  int64          // -1: the broker's
	Origin       OffsetOrigin
	Metadata     string
	By           string // last committer, for display and to detect late commits
	Since        uint64 // Raft index at which By began to commit this partition
	Czxid, Mzxid id.ZXID
	Ctime, Mtime int64
	Version      int32
	spelling     string        // the znode's data, if that is not the shortest form of Offset ("007")
	LoweredFrom  id.Offset     // the value that LowerOffsets replaced; 0 after the next commit
	stores       offsetStores  // where Kafka would keep it (offsets_stores.go)
	kafkaCommit  *Offset       // the last commit through the Kafka API, if a znode write has replaced it
	znodeDeleted bool          // until the next commit, only the Kafka API shows the offset
	outside      *outsideWrite // the last znode write of a non-member, or nil (offsets_outside.go)
}

// loweredTo returns the offset after the records from end on were lost.
func (o *Offset) loweredTo(end id.Offset, level uint32) Offset {
	next := *o
	next.Offset, next.LoweredFrom, next.LeaderEpoch, next.spelling = end, o.Offset, -1, ""
	if o.kafkaCommit != nil && o.kafkaCommit.Offset > end {
		next.kafkaCommit = nil
	}
	next.outside = o.outside.loweredTo(end, level)
	return next
}

// offsetChunk is the number of consecutive partitions whose offsets share a row of the table.
const offsetChunk = 16

// offsets is a chunk: one row with the offsets of a group in several consecutive partitions of a topic, in
// ascending order. Partitions without an offset are left out.
type offsets struct{ rows []*Offset }

func (c *offsets) find(p int32) (int, bool) {
	return slices.BinarySearchFunc(c.rows, p, func(o *Offset, p int32) int { return int(o.Partition) - int(p) })
}

// ClientKey bounds a client ID to 128 bytes by replacing its tail with a digest. The key is stored
// with every offset.
func ClientKey(clientID string) string {
	const most = 128
	if len(clientID) <= most {
		return clientID
	}
	sum := sha256.Sum256([]byte(clientID))
	return strings.ToValidUTF8(clientID[:most-2*8], "") + hex.EncodeToString(sum[:8])
}
