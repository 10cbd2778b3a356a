package state

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// RetentionHold is how long after its restore a single topic is exempt from retention.
const RetentionHold = 24 * time.Hour

// TopicRestore records that a topic was restored from a recovery point. It lasts as long as the topic.
type TopicRestore struct {
	Point      string // object key
	SourceID   id.TopicID
	SourceName string
	Cluster    bool  // part of a cluster restore
	Bytes      int64 // to download, per replica
	Pending    int32 // partitions that have a RestoreTarget
	// SkipCorrupt means that the operator allows RestoreGaps.
	SkipCorrupt bool

	updated   id.Index // the entry that last changed Pending
	updatedMs int64    // its cluster clock
	limits    string   // retentionLimits as restored
}

// RestoreTarget tells a partition's replicas to download the offsets [LocalStart, End). They
// neither lead nor follow while it exists.
type RestoreTarget struct {
	Start      id.Offset // the log start offset that clients see
	LocalStart id.Offset // above Start if the partition is tiered
	End        id.Offset
	Bytes      int64

	done   []id.BrokerEpoch // of replicas that have finished; a restart may lose the log
	doneMs int64            // cluster clock when the first did
}

// TopicRestore returns the origin of a restored topic.
func (v *View) TopicRestore(t id.TopicID) (*TopicRestore, bool) {
	return v.topicRestores.get(string(t[:]))
}

// RestoreTarget returns a partition's pending restore.
func (v *View) RestoreTarget(t id.TopicID, partition int32) (*RestoreTarget, bool) {
	if v.restoreTargets.size() == 0 {
		return nil, false
	}
	return v.restoreTargets.get(topicPartitionKey(t, partition))
}

// RestoringPartitions counts the partitions of existing topics that have a RestoreTarget.
func (v *View) RestoringPartitions() (n int) {
	walkKeys(v.topicRestores.rows, "", func(topicID string, r *TopicRestore) bool {
		if _, ok := v.names.get(topicID); ok {
			n += int(r.Pending)
		}
		return true
	})
	return n
}

// PinnedPoints returns the keys of the recovery points that restored topics depend on: those that
// are being downloaded, or that no complete round has followed yet. It includes the points that
// have the only copy of records which the cluster lost.
func (v *View) PinnedPoints() (keys []string) {
	for _, lost := range v.meta.Backup.GetLostRecords() {
		if !slices.Contains(keys, lost.Point) {
			keys = append(keys, lost.Point)
		}
	}
	walk(v.topicRestores.rows, "", func(r *TopicRestore) bool {
		if (r.Pending > 0 || r.updated >= v.BackupIndex()) && !slices.Contains(keys, r.Point) {
			keys = append(keys, r.Point)
		}
		return true
	})
	return keys
}

// RetentionHeld reports whether a topic is within its RetentionHold. Changing the topic's
// retention.ms or retention.bytes ends the hold. A cluster restore sets RetentionPaused instead.
func (v *View) RetentionHeld(topic id.TopicID) bool {
	r, ok := v.TopicRestore(topic)
	// The hold covers the download, and RetentionHold from the time at which the last partition finished.
	if !ok || r.Cluster || r.Pending == 0 && v.meta.ClockMs >= r.updatedMs+RetentionHold.Milliseconds() {
		return false
	}
	t, ok := v.TopicByID(topic)
	return ok && v.retentionLimits(t.Name) == r.limits
}

func (t *tables) retentionLimits(topic string) string {
	return t.topicValue(topic, setting.RetentionMs.Name) + "," + t.topicValue(topic, setting.RetentionBytes.Name)
}

func (r *TopicRestore) encode(e *enc) {
	e.str(1, r.Point)
	e.bytes(2, r.SourceID[:])
	e.str(3, r.SourceName)
	e.flag(4, r.Cluster)
	e.i64(5, r.Bytes)
	e.i64(6, int64(r.Pending))
	e.u64(7, uint64(r.updated))
	e.i64(8, r.updatedMs)
	e.str(9, r.limits)
	e.flag(10, r.SkipCorrupt)
}

func (r *TopicRestore) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			r.Point = d.str()
		case 2:
			copy(r.SourceID[:], d.raw())
		case 3:
			r.SourceName = d.str()
		case 4:
			r.Cluster = d.flag()
		case 5:
			r.Bytes = d.i64()
		case 6:
			r.Pending = d.i32()
		case 7:
			r.updated = id.Index(d.u64())
		case 8:
			r.updatedMs = d.i64()
		case 9:
			r.limits = d.str()
		case 10:
			r.SkipCorrupt = d.flag()
		default:
			d.unknown()
		}
	}
}

func (t *RestoreTarget) encode(e *enc) {
	e.i64(1, int64(t.Start))
	e.i64(2, int64(t.LocalStart))
	e.i64(3, int64(t.End))
	e.i64(4, t.Bytes)
	for _, epoch := range t.done {
		e.u64(5, uint64(epoch))
	}
	e.i64(6, t.doneMs)
}

func (t *RestoreTarget) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			t.Start = id.Offset(d.i64())
		case 2:
			t.LocalStart = id.Offset(d.i64())
		case 3:
			t.End = id.Offset(d.i64())
		case 4:
			t.Bytes = d.i64()
		case 5:
			t.done = append(t.done, id.BrokerEpoch(d.u64()))
		case 6:
			t.doneMs = d.i64()
		default:
			d.unknown()
		}
	}
}
