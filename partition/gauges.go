package partition

import (
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// Gauges describes the replicas and counts the offline log directories, for Kafka's MBeans. It does
// not access the disk.
func (m *Manager) Gauges() (replicas []activity.Replica, offlineDirs int64) {
	all := m.replicas.All()
	replicas = make([]activity.Replica, len(all))
	for i, r := range all {
		replicas[i] = gaugesOf(r)
	}
	for _, d := range m.dirs.All {
		if d.Offline() != nil {
			offlineDirs++
		}
	}
	return replicas, offlineDirs
}

func gaugesOf(r *replica.Replica) activity.Replica {
	st := r.Status()
	g := activity.Replica{Topic: r.ID.Topic, Partition: r.ID.Partition, Failed: st.Role == replica.Failed}
	l := st.Log
	if l == nil {
		return g
	}
	g.Open = true
	g.Bytes = l.Size()
	g.Segments = int64(len(l.SegmentRanges()))
	g.Start = int64(r.Meta.ClientStart(l.LogStart()))
	g.End = int64(l.LogEnd())
	switch st.Role {
	case replica.Leading:
		row := r.Row()
		g.Leading = true
		g.Replicas = int64(len(row.Replicas))
		g.InSync = int64(len(row.ISR))
		g.UnderMinISR = st.UnderMinISR
		g.Unstable = int64(st.HighWatermark - l.FirstUnstable(st.HighWatermark))
	case replica.Following:
		g.Following = true
		g.Leader = int32(r.Row().Leader)
		g.Lag = r.FetchLag()
	}
	return g
}
