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
func (o *Offset) loweredTo(end id.Offset) Offset {
	next := *o
	next.Offset, next.LoweredFrom, next.LeaderEpoch, next.spelling = end, o.Offset, -1, ""
	if o.kafkaCommit != nil && o.kafkaCommit.Offset > end {
		next.kafkaCommit = nil
	}
	if o.outside != nil && max(o.outside.offset, o.outside.membersOffset) > end {
		next.outside = nil
	}
	return next
}

func (o *Offset) encode(e *enc) {
	e.i64(1, int64(o.Partition))
	e.i64(2, int64(o.Offset))
	e.i64(3, int64(o.LeaderEpoch))
	e.i64(4, o.CommittedMs)
	e.i64(5, o.RetentionMs)
	e.u64(6, uint64(o.Origin))
	e.str(7, o.Metadata)
	e.str(8, o.By)
	e.u64(9, o.Since)
	e.i64(10, int64(o.Czxid))
	e.i64(11, int64(o.Mzxid))
	e.i64(12, o.Ctime)
	e.i64(13, o.Mtime)
	e.i64(14, int64(o.Version))
	e.str(15, o.spelling)
	e.i64(16, int64(o.LoweredFrom))
	e.u64(17, uint64(o.stores))
	if o.kafkaCommit != nil {
		e.sub(18, o.kafkaCommit.encode)
	}
	e.flag(19, o.znodeDeleted)
	if o.outside != nil {
		e.sub(20, o.outside.encode)
	}
}

func (o *Offset) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			o.Partition = d.i32()
		case 2:
			o.Offset = id.Offset(d.i64())
		case 3:
			o.LeaderEpoch = id.LeaderEpoch(d.i32())
		case 4:
			o.CommittedMs = d.i64()
		case 5:
			o.RetentionMs = d.i64()
		case 6:
			o.Origin = OffsetOrigin(d.u64())
		case 7:
			o.Metadata = d.str()
		case 8:
			o.By = d.str()
		case 9:
			o.Since = d.u64()
		case 10:
			o.Czxid = id.ZXID(d.i64())
		case 11:
			o.Mzxid = id.ZXID(d.i64())
		case 12:
			o.Ctime = d.i64()
		case 13:
			o.Mtime = d.i64()
		case 14:
			o.Version = d.i32()
		case 15:
			o.spelling = d.str()
		case 16:
			o.LoweredFrom = id.Offset(d.i64())
		case 17:
			o.stores = offsetStores(d.u64())
		case 18:
			o.kafkaCommit = new(Offset)
			d.sub(o.kafkaCommit.decode)
		case 19:
			o.znodeDeleted = d.flag()
		case 20:
			o.outside = new(outsideWrite)
			d.sub(o.outside.decode)
		default:
			d.unknown()
		}
	}
}

// offsetChunk is the number of consecutive partitions whose offsets share a row of the table.
const offsetChunk = 16

// offsets is one chunk of a (group, topic): set slots in ascending partition order.
type offsets struct{ rows []*Offset }

func (c *offsets) encode(e *enc) {
	for _, o := range c.rows {
		e.sub(1, o.encode)
	}
}

func (c *offsets) decode(d *dec) {
	for d.next() {
		if d.num != 1 {
			d.unknown()
			return
		}
		o := new(Offset)
		d.sub(o.decode)
		c.rows = append(c.rows, o)
	}
}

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
