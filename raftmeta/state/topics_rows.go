package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
)

// Topic is a topic's row. Its partitions are stored separately, in chunks.
type Topic struct {
	Name       string
	ID         id.TopicID
	Partitions int32
	Stat       Stat    // of /brokers/topics/<name>: Version counts changes of the partition map
	Pzxid      id.ZXID // of /brokers/topics/<name>/partitions: the last growth

	Mirror     string     // the mirror that fills the topic; "": the topic is writable
	SourceID   id.TopicID // of a mirrored topic, its id at the source; zero if the source has none
	MirroredAt id.ZXID    // when it became mirrored

	// Ratio scales whichever retention.bytes is in force (topics_ratio.go).
	Ratio conversion.Ratio
	// ScaledLimit is the retention.bytes that a migration up to version 0.10.0 set in place of Kafka's, or 0.
	// A rollback undoes that unless the setting has been changed since.
	ScaledLimit int64
}

func (t *Topic) encode(e *enc) {
	e.str(1, t.Name)
	e.bytes(2, t.ID[:])
	e.i64(3, int64(t.Partitions))
	e.sub(4, t.Stat.encode)
	e.i64(5, int64(t.Pzxid))
	if t.Mirror != "" {
		e.str(6, t.Mirror)
		e.bytes(7, t.SourceID[:])
		e.i64(8, int64(t.MirroredAt))
	}
	e.i64(9, t.ScaledLimit)
	e.i64(10, t.Ratio.Kafka)
	e.i64(11, t.Ratio.Converted)
	e.flag(12, t.Ratio.Published)
}

func (t *Topic) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			t.Name = d.str()
		case 2:
			copy(t.ID[:], d.raw())
		case 3:
			t.Partitions = d.i32()
		case 4:
			d.sub(t.Stat.decode)
		case 5:
			t.Pzxid = id.ZXID(d.i64())
		case 6:
			t.Mirror = d.str()
		case 7:
			copy(t.SourceID[:], d.raw())
		case 8:
			t.MirroredAt = id.ZXID(d.i64())
		case 9:
			t.ScaledLimit = d.i64()
		case 10:
			t.Ratio.Kafka = d.i64()
		case 11:
			t.Ratio.Converted = d.i64()
		case 12:
			t.Ratio.Published = d.flag()
		default:
			d.unknown()
		}
	}
}

// Partition is a partition's replica assignment, leader and ISR. Its slices are immutable.
type Partition struct {
	Replicas        []id.BrokerID // preferred leader first, Removing last
	Adding          []id.BrokerID // added by the reassignment; may overlap Removing
	Removing        []id.BrokerID // dropped when the reassignment completes
	ISR             []id.BrokerID
	Eligible        []id.BrokerID // replicas out of the ISR that have every committed record too (topics_eligible.go)
	LastKnown       []id.BrokerID // formerly in sync or eligible, until they lost data
	Leader          id.BrokerID   // NoBroker: none
	LeaderEpoch     id.LeaderEpoch
	Epoch           id.PartitionEpoch // of this row: every change but RecordGrowth adds one; also the version of its state znode
	ControllerEpoch int32
	// GraceNeeded means that an earlier leader may still be running, so this one must wait out its
	// leases before serving consumers (docs/dev/design/leases.md "The new partition leader").
	GraceNeeded bool
	// Unclean means that an uncleanly elected leader has not begun serving. It, or its successor,
	// first compares logs with the other replicas.
	Unclean bool
	// Unsure means that the longest log is unknown, because metadata was lost or the last ISR
	// member lost acknowledged writes. The next leader compares logs with all replicas.
	Unsure bool
	// MetadataLost means that no leader has begun serving since a metadata recovery, so an offline
	// replica may have the longest log.
	MetadataLost bool
	// UncleanEpoch is the latest leader epoch that was Unclean or Unsure. Committed records of earlier
	// epochs may be missing from the leader's log. It is 0 below feature.ElectionRecords.
	UncleanEpoch id.LeaderEpoch
	Czxid, Mzxid id.ZXID // of the state znode
	Ctime, Mtime int64

	WritableEpoch id.LeaderEpoch // the leader epoch at which mirroring last ended; 0: never
	RewindPending bool           // the leader must realign its log with the mirror's source before it fetches
	Rewind        *Rewind        // the last rewind that set records aside, or nil

	Loss *Loss // records that every replica lost, until an operator accepts that; otherwise nil

	// Growth is what conversion from old message formats has added, and retention.bytes does not count.
	Growth conversion.Growth
}

func (p *Partition) encode(e *enc) {
	ints(e, 1, p.Replicas)
	ints(e, 2, p.ISR)
	e.i64(3, int64(p.Leader))
	e.i64(4, int64(p.LeaderEpoch))
	e.i64(5, int64(p.Epoch))
	e.i64(6, int64(p.ControllerEpoch))
	e.flag(7, p.GraceNeeded)
	e.i64(8, int64(p.Czxid))
	e.i64(9, int64(p.Mzxid))
	e.i64(10, p.Ctime)
	e.i64(11, p.Mtime)
	e.flag(12, p.Unclean)
	ints(e, 13, p.Adding)
	ints(e, 14, p.Removing)
	ints(e, 15, p.Eligible)
	ints(e, 16, p.LastKnown)
	e.flag(17, p.Unsure)
	e.flag(18, p.MetadataLost)
	e.i64(19, int64(p.WritableEpoch))
	e.flag(20, p.RewindPending)
	if p.Rewind != nil {
		e.sub(21, p.Rewind.encode)
	}
	e.i64(30, int64(p.UncleanEpoch))
	if p.Loss != nil {
		e.sub(35, p.Loss.encode)
	}
	for _, step := range p.Growth {
		e.sub(36, func(e *enc) { encodeGrowthStep(e, step) })
	}
}

// Reassigned reports whether a reassignment is in progress.
func (p *Partition) Reassigned() bool { return len(p.Adding)+len(p.Removing) > 0 }

// Copies returns the replication factor that caps min.insync.replicas. It excludes Adding, so a
// reassignment does not raise the minimum for records already acknowledged.
func (p *Partition) Copies() int { return len(p.Replicas) - len(p.Adding) }

// MinISR returns the effective min.insync.replicas. If configured is 0, it is half the replication
// factor, rounded up.
func (p *Partition) MinISR(configured int) int {
	if configured == 0 {
		configured = (p.Copies() + 1) / 2
	}
	return min(configured, p.Copies())
}

// HasCommitted says whether a replica has every committed record, as far as the metadata knows.
func (p *Partition) HasCommitted(b id.BrokerID) bool {
	return slices.Contains(p.ISR, b) || slices.Contains(p.Eligible, b)
}

// Arriving returns the added replicas that are in the target.
func (p *Partition) Arriving() []id.BrokerID { return without(p.Adding, p.Removing) }

// Target returns the replica list after any reassignment.
func (p *Partition) Target() []id.BrokerID { return p.Replicas[:len(p.Replicas)-len(p.Removing)] }

func (p *Partition) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			p.Replicas = decInts[id.BrokerID](d)
		case 2:
			p.ISR = decInts[id.BrokerID](d)
		case 3:
			p.Leader = id.BrokerID(d.i32())
		case 4:
			p.LeaderEpoch = id.LeaderEpoch(d.i32())
		case 5:
			p.Epoch = id.PartitionEpoch(d.i32())
		case 6:
			p.ControllerEpoch = d.i32()
		case 7:
			p.GraceNeeded = d.flag()
		case 8:
			p.Czxid = id.ZXID(d.i64())
		case 9:
			p.Mzxid = id.ZXID(d.i64())
		case 10:
			p.Ctime = d.i64()
		case 11:
			p.Mtime = d.i64()
		case 12:
			p.Unclean = d.flag()
		case 13:
			p.Adding = decInts[id.BrokerID](d)
		case 14:
			p.Removing = decInts[id.BrokerID](d)
		case 15:
			p.Eligible = decInts[id.BrokerID](d)
		case 16:
			p.LastKnown = decInts[id.BrokerID](d)
		case 17:
			p.Unsure = d.flag()
		case 18:
			p.MetadataLost = d.flag()
		case 19:
			p.WritableEpoch = id.LeaderEpoch(d.i32())
		case 20:
			p.RewindPending = d.flag()
		case 21:
			p.Rewind = new(Rewind)
			d.sub(p.Rewind.decode)
		case 30:
			p.UncleanEpoch = id.LeaderEpoch(d.i32())
		case 35:
			p.Loss = new(Loss)
			d.sub(p.Loss.decode)
		case 36:
			d.sub(func(d *dec) { p.Growth = append(p.Growth, decodeGrowthStep(d)) })
		default:
			d.unknown()
		}
	}
}

const partitionChunk = 64 // partitions in a row: written together, and an array slot costs less than a row

// partitions is one chunk; every slot up to the topic's count is set.
type partitions struct{ rows []*Partition }

func (c *partitions) encode(e *enc) {
	for _, p := range c.rows {
		e.sub(1, p.encode)
	}
}

func (c *partitions) decode(d *dec) {
	for d.next() {
		if d.num != 1 {
			d.unknown()
			return
		}
		p := new(Partition)
		d.sub(p.decode)
		c.rows = append(c.rows, p)
	}
}
