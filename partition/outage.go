package partition

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// Outage is a partition that clients cannot use although the metadata names this broker its leader.
type Outage struct {
	id.TopicPartition
	Cause   string
	Offline bool // neither reads nor writes succeed
	LogLost bool // the log has failed or lacks acknowledged records
}

// obstacleStart is when a replica was first seen with an obstacle at its current high watermark.
type obstacleStart struct {
	at            time.Duration // Boot time
	highWatermark id.Offset
}

// OutageScanner returns a function that lists the current outages, ordered by partition. The function
// tells an outage from a leader change by its duration, so call it about once a second, and never
// concurrently. It visits idle replicas only while a disk is full or hung.
func (m *Manager) OutageScanner() func() []Outage {
	var previous map[*replica.Replica]obstacleStart
	return func() (outages []Outage) {
		now, current := m.env.Clock.Boot(), map[*replica.Replica]obstacleStart{}
		suspects := m.replicas.Active()
		if slices.ContainsFunc(m.dirs.All, func(d *logdir.Dir) bool { return d.Full() != nil || d.Hung() }) {
			suspects = m.replicas.All()
		}
		for _, r := range slices.AppendSeq(slices.Clone(suspects), maps.Keys(previous)) {
			o, found := r.Obstacle()
			if _, visited := current[r]; visited || !found {
				continue
			}
			// A high watermark that moves shows progress, so the grace period starts again.
			start, known := previous[r]
			if !known || start.highWatermark != o.HighWatermark {
				start = obstacleStart{now, o.HighWatermark}
			}
			current[r] = start
			if now-start.at >= o.Grace {
				outages = append(outages, Outage{r.ID, o.Cause, o.Offline, o.LogLost})
			}
		}
		previous = current
		slices.SortFunc(outages, func(a, b Outage) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		return outages
	}
}
