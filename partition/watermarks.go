package partition

import (
	"iter"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// ReplicaMarks are the offsets of a replica on this broker. They are read without a lease and may be stale.
type ReplicaMarks struct {
	id.TopicPartition
	TopicID id.TopicID
	Leads   bool
	Marks
	// LastEpoch is the leader epoch of the record below the high watermark.
	LastEpoch id.LeaderEpoch
}

// AllMarks iterates over the replicas whose logs are open. It does not access the disk.
func (m *Manager) AllMarks() iter.Seq[ReplicaMarks] {
	return func(yield func(ReplicaMarks) bool) {
		for _, r := range m.replicas.All() {
			st := r.Status()
			if st.Log == nil {
				continue
			}
			marks := Marks{LogStart: r.Meta.ClientStart(st.Log.LogStart()), HighWatermark: st.HighWatermark, LogEnd: st.Log.LogEnd()}
			if !yield(ReplicaMarks{r.ID, r.TopicID, st.Role == replica.Leading, marks, st.Log.EpochAt(st.HighWatermark - 1)}) {
				return
			}
		}
	}
}
