package adoption

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
)

// Conversion enlarges small messages, so retention.bytes would keep fewer of them than Kafka does. The
// migration allows for that growth in exactly one of two ways:
//   - It raises the topic's limit. That holds for every replica, but uses the space for good. Every
//     broker of the topic must therefore have converted its segments, and have disks for the raised limits.
//   - Otherwise the limit stays, and the imported replicas count their old segments at Kafka's size. A
//     replica that fetches them later cannot, and deletes them earlier while it leads.

// sizeLimits is what one broker contributes to that choice.
type sizeLimits struct {
	MayRaise bool
	Topics   map[string]sizeLimit // of which the broker has replicas
}

// sizeLimit is a topic's retention.bytes, which is negative if there is none, and the bytes that
// conversion adds to the replica that grows most.
type sizeLimit struct{ Bytes, Growth int64 }

func (l sizeLimit) isOutgrown() bool { return l.Bytes >= 0 && l.Growth > 0 }

func (l sizeLimit) raised() int64 { return l.Bytes + min(l.Growth, math.MaxInt64-l.Bytes) }

// replicaSize describes a replica in a log directory, after conversion.
type replicaSize struct {
	id.TopicPartition
	dir           string
	bytes, growth int64
}

// planSizeLimits ignores replicas without an entry in limits, which are not assigned to this broker.
func planSizeLimits(replicas []replicaSize, limits map[id.TopicPartition]kafkalog.Retention, linksOld bool, capacity func(dir string) int64) sizeLimits {
	plan := sizeLimits{MayRaise: !linksOld, Topics: map[string]sizeLimit{}}
	for _, r := range replicas {
		if limit, assigned := limits[r.TopicPartition]; assigned {
			plan.Topics[r.Topic] = sizeLimit{limit.Bytes, max(plan.Topics[r.Topic].Growth, r.growth)}
		}
	}
	deviceOf, space := map[string]uint64{}, map[uint64]float64{}
	use := map[uint64]diskUse{}
	for _, r := range replicas {
		device, known := deviceOf[r.dir]
		if !known {
			device = kafkalog.Device(r.dir)
			deviceOf[r.dir] = device
			space[device] = float64(capacity(r.dir)) // negative if it is unknown
		}
		limit, assigned := plan.Topics[r.Topic]
		if !assigned {
			limit.Bytes = -1
		}
		use[device] = use[device].with(r, limit)
	}
	for device, u := range use {
		if !u.fitsAfterRaise(space[device]) {
			plan.MayRaise = false
		}
	}
	return plan
}

// diskUse sums the replicas on one disk. A sum of limits may overflow an integer.
type diskUse struct {
	now, atLimits float64 // in Kafka's format
	growth        float64 // that conversion and the raised limits add
}

func (u diskUse) with(r replicaSize, limit sizeLimit) diskUse {
	size, growth := r.bytes-r.growth, r.growth
	if limit.Bytes >= 0 {
		growth = limit.Growth
	}
	return diskUse{u.now + float64(size), u.atLimits + float64(max(size, limit.Bytes)), u.growth + float64(growth)}
}

// fitsAfterRaise reports whether the raise leaves the disk as safe as it is. Limits that exceed the disk
// anyway do not protect it, so then only the present sizes count.
func (u diskUse) fitsAfterRaise(space float64) bool {
	if u.atLimits > space {
		return u.now+u.growth <= space
	}
	return u.atLimits+u.growth <= space
}

// raisedLimits combines the plans of all brokers, and returns each new retention.bytes by topic.
func raisedLimits(brokers []sizeLimits) map[string]int64 {
	topics, kept := map[string]sizeLimit{}, map[string]bool{}
	for _, b := range brokers {
		for name, l := range b.Topics {
			topics[name] = sizeLimit{max(topics[name].Bytes, l.Bytes), max(topics[name].Growth, l.Growth)}
			kept[name] = kept[name] || !b.MayRaise || l.Bytes < 0
		}
	}
	raised := map[string]int64{}
	for name, l := range topics {
		if l.isOutgrown() && !kept[name] {
			raised[name] = l.raised()
		}
	}
	return raised
}

// importedSizeLimits plans with the sizes of a finished import.
func (h *Host) importedSizeLimits(in *inspection, logs []kafkalog.Summary) (sizeLimits, error) {
	dirOf := map[id.TopicPartition]string{}
	for _, d := range h.dirs() {
		paths, err := kafkalog.ListReplicas(d.Target)
		if err != nil {
			return sizeLimits{}, err
		}
		for tp := range paths {
			dirOf[tp] = d.Source
		}
	}
	var replicas []replicaSize
	for _, l := range logs {
		tp := id.TopicPartition{Topic: l.Topic, Partition: l.Partition}
		replicas = append(replicas, replicaSize{tp, dirOf[tp], l.Bytes, l.GrowthBytes})
	}
	return planSizeLimits(replicas, h.retentionLimits(in), in.plan.LinksOldSegments, emptyDiskSpace), nil
}

func surveyedSizes(surveys []kafkalog.DirSurvey) (replicas []replicaSize) {
	for _, s := range surveys {
		for _, r := range s.Replicas {
			replicas = append(replicas, replicaSize{id.TopicPartition{Topic: r.Topic, Partition: r.Partition}, s.Source, r.RebuiltBytes, r.GrowthBytes})
		}
	}
	return replicas
}

// reportSizeLimits says what becomes of each limit that this broker's converted records outgrow.
func (r *CheckReport) reportSizeLimits(plan sizeLimits) {
	var changes, growths []string
	for _, topic := range slices.Sorted(maps.Keys(plan.Topics)) {
		if l := plan.Topics[topic]; l.isOutgrown() {
			changes = append(changes, fmt.Sprintf("%s (from %d to about %d)", topic, l.Bytes, l.raised()))
			growths = append(growths, fmt.Sprintf("%s (%s)", topic, FormatBytes(l.Growth)))
		}
	}
	switch {
	case len(changes) == 0:
	case plan.MayRaise:
		r.Findings.warn("lower it again once the old records have expired, or after a rollback",
			"message format 2 is larger, so unless another broker keeps the limits, the migration raises retention.bytes of %s", strings.Join(changes, ", "))
	default:
		r.Findings.warn("if the disks have the space, raise it by that much before you replace a broker or reassign these topics",
			"this broker keeps retention.bytes as it is, because a higher limit could fill a disk. A new replica that leads will delete old records "+
				"earlier than Kafka would, because in message format 2 a partition is larger by up to this much: %s", strings.Join(growths, ", "))
	}
}
