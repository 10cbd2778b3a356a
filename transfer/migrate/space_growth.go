package migrate

import (
	"math"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/diskcheck"
)

// From the switch until Finish, Kafka's files stay on the disk, even when retention deletes barnabas's links to
// them. A replica's use of the free space therefore starts at zero, and grows until retention reaches the
// records that were written after the switch. The model errs towards more use: it gives no credit for converted
// copies that retention deletes, or for records that compaction removes.

// growth is how one replica uses the free space after the switch, in bytes.
type growth struct {
	perSecond float64
	limit     float64 // at which retention deletes as much as is written; +Inf if it never does
	idleBytes float64 // that a replica without writes takes if it fills up to its present size again
	reachable float64 // that its size limit keeps if its topic's writers turn to it; 0 if that limit never applies
	rewritten float64 // by compaction, beside Kafka's files and at any time
}

// cleanup is what deletes or rewrites the segments of a replica.
type cleanup struct {
	kafkalog.Retention
	compacts   bool
	rollAfter  time.Duration // segment.ms
	lagSeconds float64       // from the expiry of a segment until its file is gone
}

const (
	indexShare = 0.01 // of a log's size, for its indexes
	// internalSegmentBytes is Kafka's default for its internal topics. Their content becomes metadata, which
	// does not grow with the number of commits.
	internalSegmentBytes = 100 << 20
)

func (c cleanup) growthOf(replica kafkalog.ReplicaSurvey, writes diskcheck.Writes) growth {
	// New records are assumed to grow in format v2 as much as the present ones.
	ratio := 1 + indexShare + float64(max(replica.GrowthBytes, 0))/float64(max(replica.Bytes, 1))
	present := float64(replica.Bytes) * ratio
	g := growth{perSecond: writes.BytesPerSecond * ratio, limit: math.Inf(1), idleBytes: present}
	if kafkameta.Internal(replica.Topic) {
		g.limit = present + min(internalSegmentBytes, g.perSecond*c.rollAfter.Seconds())
		return g
	}
	// Retention deletes whole segments, and only at its next check.
	excess := min(float64(c.SegmentBytes), g.perSecond*c.rollAfter.Seconds()) + g.perSecond*c.lagSeconds
	if c.Bytes >= 0 {
		g.limit = float64(c.Bytes)*ratio + excess
	}
	if c.expiresByTime(writes) {
		g.limit = min(g.limit, g.perSecond*float64(c.Ms)/1000+excess)
	}
	g.limit = max(g.limit, present) // the present rate may be below the usual one
	if c.compacts && g.perSecond > 0 {
		g.rewritten = present
	}
	return g
}

// reachable returns the size at which retention.bytes holds a replica that gets all of its topic's writes, because
// a producer may write to one partition at a time. It is 0 if retention.ms limits those writes first: that amount
// is the same however they are spread, and the replicas that get them now account for it.
func (c cleanup) reachable(replica kafkalog.ReplicaSurvey, writes diskcheck.Writes, topicBytesPerSecond float64) float64 {
	writes.BytesPerSecond = topicBytesPerSecond
	withoutSizeLimit := c
	withoutSizeLimit.Bytes = -1
	limit := c.growthOf(replica, writes).limit
	if topicBytesPerSecond > 0 && limit < withoutSizeLimit.growthOf(replica, writes).limit {
		return limit
	}
	return 0
}

// expiresByTime reports whether retention.ms limits the replica. It does not if Kafka has kept a segment well
// beyond it, as it does for timestamps in the future.
func (c cleanup) expiresByTime(writes diskcheck.Writes) bool {
	const tolerance = time.Minute
	overdue := writes.OldestAge.Seconds() > float64(c.Ms)/1000+c.lagSeconds+tolerance.Seconds()
	return c.Ms >= 0 && !overdue
}

// cleanups returns the rules for this host's replicas, or nil if they are unknown.
func (cfg configuration) cleanups(in *inspection) map[id.TopicPartition]cleanup {
	if cfg.ConfigError != nil {
		return nil
	}
	log := cfg.Config.Log
	all := map[id.TopicPartition]cleanup{}
	for tp, limits := range cfg.retentionLimits(in) {
		s := in.cluster.Segments(tp.Topic, in.plan.Node,
			kafkameta.Segments{Policy: log.CleanupPolicy, RollAfter: log.RollAfter, DeleteDelay: log.DeleteDelay})
		all[tp] = cleanup{
			Retention:  limits,
			compacts:   log.Cleaner.Enable && strings.Contains(s.Policy, "compact"),
			rollAfter:  s.RollAfter,
			lagSeconds: s.DeleteDelay.Seconds() + log.RetentionCheck.Seconds(),
		}
	}
	return all
}

// diskGrowth is the growth of all replicas on one file system.
type diskGrowth struct {
	kafkaBytesPerSecond float64
	replicas            []growth
}

// growthByDevice combines the surveys with the writes, which are by replica directory. A replica without
// rules counts as unlimited.
func growthByDevice(
	surveys []kafkalog.DirSurvey, writes map[string]diskcheck.Writes, rules map[id.TopicPartition]cleanup,
) map[uint64]diskGrowth {
	topicRates := map[string]float64{}
	for _, s := range surveys {
		for _, replica := range s.Replicas {
			topicRates[replica.Topic] += writes[replica.Path].BytesPerSecond
		}
	}
	disks := map[uint64]diskGrowth{}
	for _, s := range surveys {
		device := kafkalog.Device(s.Source)
		disk := disks[device]
		for _, replica := range s.Replicas {
			rule, known := rules[id.TopicPartition{Topic: replica.Topic, Partition: replica.Partition}]
			if !known {
				rule.Retention = kafkalog.Retention{Ms: -1, Bytes: -1}
			}
			written := writes[replica.Path]
			disk.kafkaBytesPerSecond += written.BytesPerSecond
			g := rule.growthOf(replica, written)
			g.reachable = rule.reachable(replica, written, topicRates[replica.Topic])
			disk.replicas = append(disk.replicas, g)
		}
		disks[device] = disk
	}
	return disks
}

// rewritten returns the space that compaction may take at any time.
func (d diskGrowth) rewritten() (bytes float64) {
	for _, g := range d.replicas {
		bytes += g.rewritten
	}
	return bytes
}

// useAfter returns the bytes of the free space that are in use after some seconds, which may be +Inf.
func (d diskGrowth) useAfter(seconds float64) (bytes float64) {
	var uncapped, capped float64
	for _, g := range d.replicas {
		switch {
		case g.perSecond > 0:
			uncapped += g.perSecond * seconds
			capped += max(min(g.perSecond*seconds, g.limit), g.reachable)
		case !math.IsInf(g.limit, 1): // it is idle now, but its writers may return
			capped += max(g.idleBytes, g.reachable)
		}
	}
	return d.rewritten() + min(uncapped, capped)
}

// secondsUntil returns when the use exceeds the given bytes, which it must do eventually. The result is at least 1.
func (d diskGrowth) secondsUntil(bytes int64) int64 {
	fits, exceeds := int64(1), int64(1)<<53
	for exceeds-fits > 1 {
		middle := (fits + exceeds) / 2
		if d.useAfter(float64(middle)) > float64(bytes) {
			exceeds = middle
		} else {
			fits = middle
		}
	}
	return fits
}
