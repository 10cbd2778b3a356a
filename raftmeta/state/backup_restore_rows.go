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
