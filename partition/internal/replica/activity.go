package replica

import (
	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
)

// This file feeds Env.Activity, which records the metrics behind Kafka's MBeans. It is nil unless the node
// replaces jmx_exporter.

// countFetched measures a leader's response that has been applied to l.
func (r *Replica) countFetched(l *log.Log, part *replication.Response) {
	if r.env.Activity != nil {
		r.env.Activity.Count(activity.ReplicationBytesIn, len(part.Records))
		r.fetchLag.Store(max(int64(part.HighWatermark-l.LogEnd()), 0))
	}
}

// FetchLag returns the offsets by which a follower trailed the high watermark after its last fetch.
// It is measured only with Env.Activity.
func (r *Replica) FetchLag() int64 { return r.fetchLag.Load() }

// CountConverted records that a number of offsets were down-converted for a consumer.
func (r *Replica) CountConverted(offsets int) {
	r.env.Activity.CountTopic(r.ID.Topic, activity.FetchConversions, offsets)
}
