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
	// LiftedLimits names the retention settings that its promotion set to -1.
	LiftedLimits []string
	// OwnProducers has the IDs of this cluster's producers whose writes were forwarded before its promotion.
	OwnProducers ProducerRange

	// Ratio scales retention.bytes below NewGrowthLevel (topics_ratio.go).
	Ratio conversion.Ratio
	// ScaledLimit is the retention.bytes that a migration up to version 0.10.0 set in place of Kafka's, or 0.
	// A rollback undoes that unless the setting has been changed since.
	ScaledLimit int64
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
	// epochs may be missing from the leader's log. It is 0 below ElectionRecordsLevel.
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

const partitionChunk = 64 // partitions in a row: written together, and an array slot costs less than a row

// partitions is one chunk; every slot up to the topic's count is set.
type partitions struct{ rows []*Partition }
