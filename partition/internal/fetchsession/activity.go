package fetchsession

import (
	"cmp"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/activity"
	"github.com/barnabas-mq/barnabas/partition/internal/peerwire"
)

// activityTime reads the clock only if the node records its activity.
func (f *fetch) activityTime() time.Duration {
	if f.env.Activity == nil {
		return 0
	}
	return f.env.Clock.Boot()
}

// recordActivity measures a completed fetch for Kafka's MBeans.
func (f *fetch) recordActivity(res *peerwire.Response, began time.Duration) {
	if f.env.Activity == nil {
		return
	}
	req := activity.Request{API: activity.FetchFollower, Version: peerwire.Version, Error: res.Code}
	req.Times[activity.Local] = f.activityTime() - began - f.parked
	req.Times[activity.Remote] = f.parked
	bytes := 0
	for i := range res.Partitions {
		req.Error = cmp.Or(req.Error, res.Partitions[i].Code)
		bytes += len(res.Partitions[i].Records)
	}
	f.env.Activity.Count(activity.ReplicationBytesOut, bytes)
	f.env.Activity.Completed(req)
}
