package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/conversion"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// Conversion enlarges small messages, so retention.bytes would keep fewer of them than Kafka does. The
// metadata records each partition's growth, which retention leaves out until the old records are deleted.
// New records grow as much if they come one to a request. A topic therefore also gets the ratio of its growth,
// which scales whichever limit is in force. That uses the space for good, so the disks must hold it.

// diskSize is what a broker reports about one disk for that choice.
type diskSize struct {
	Capacity int64 // negative if it is unknown
	// LinksOld rules out a scaled limit. Linked segments count at Kafka's size, so it would allow for their growth again.
	LinksOld bool
	Replicas []replicaSize
}

type replicaSize struct {
	Topic  string
	Bytes  int64 // in Kafka
	Growth int64 // that conversion adds
	Limit  int64 // retention.bytes; negative if there is none
	// SegmentBytes is by how much the replica may exceed its Limit.
	SegmentBytes int64
	// EndsInV2 means that Kafka stores new records in format v2 too, so that only old ones grow.
	EndsInV2 bool
}

// replicaInDir is a replicaSize without its Limit and SegmentBytes.
type replicaInDir struct {
	replicaSize
	partition int32
	dir       string
}

// diskSizes groups replicas by disk. Those without an entry in limits are not assigned to this broker,
// and only take space.
func diskSizes(
	replicas []replicaInDir, limits map[id.TopicPartition]kafkalog.Retention, linksOld bool, capacity func(dir string) int64,
) (disks []diskSize) {
	// Both maps have indexes into disks. Directories on one file system count as one disk.
	diskOfDir := map[string]int{}
	diskOfDevice := map[uint64]int{}
	for _, r := range replicas {
		if _, known := diskOfDir[r.dir]; !known {
			device := kafkalog.Device(r.dir)
			if _, known := diskOfDevice[device]; !known {
				diskOfDevice[device] = len(disks)
				disks = append(disks, diskSize{Capacity: capacity(r.dir), LinksOld: linksOld})
			}
			diskOfDir[r.dir] = diskOfDevice[device]
		}
		limit, assigned := limits[id.TopicPartition{Topic: r.Topic, Partition: r.partition}]
		r.Limit = limit.Bytes
		r.SegmentBytes = limit.SegmentBytes
		if !assigned {
			r.Topic = ""
			r.Limit = -1
		}
		d := &disks[diskOfDir[r.dir]]
		d.Replicas = append(d.Replicas, r.replicaSize)
	}
	return disks
}

// marginDivisor gives the part of a disk that higher limits leave free. It is for indexes, metadata and
// the records that arrive between two retention checks.
const marginDivisor = 10

// spare returns the space that higher limits may take. Limits that exceed the disk anyway do not
// protect it, so then only the present sizes count. A sum of limits may overflow an integer.
func (d diskSize) spare() float64 {
	var now, atLimits, atPeaks, growth float64
	for _, r := range d.Replicas {
		now += float64(r.Bytes)
		atLimits += float64(max(r.Bytes, r.Limit))
		atPeaks += r.peak()
		growth += float64(r.Growth)
	}
	usable := float64(d.Capacity - d.Capacity/marginDivisor)
	if atLimits > float64(d.Capacity) {
		return usable - now - growth
	}
	return usable - atPeaks - growth
}

// peak returns the size that Kafka's limit lets the replica reach, or its present size if it has no limit.
func (r replicaSize) peak() float64 {
	if r.Limit < 0 {
		return float64(r.Bytes)
	}
	return max(float64(r.Bytes), float64(r.Limit)+float64(r.SegmentBytes))
}

// outgrownLimit is the retention.bytes of a topic whose new records may grow.
type outgrownLimit struct {
	topic        string
	kafka        int64   // the highest among its brokers
	converted    int64   // holds as many new records in format v2
	scaled       int64   // also holds all migrated records, which may exceed the limit by a segment
	fewerRecords float64 // the fraction that the unscaled limit loses
	fits         bool    // the disks can hold the scaled limit
}

// outgrownLimits returns the limits by topic name. Those that need the least space get it first.
func outgrownLimits(disks []diskSize) (limits []outgrownLimit) {
	replicas := map[string][]replicaSize{}
	diskOf := map[string][]int{} // of each entry in replicas
	spare := make([]float64, len(disks))
	for i, d := range disks {
		spare[i] = d.spare()
		for _, r := range d.Replicas {
			replicas[r.Topic] = append(replicas[r.Topic], r)
			diskOf[r.Topic] = append(diskOf[r.Topic], i)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(replicas)) {
		if l, outgrown := scaleLimit(replicas[topic]); outgrown {
			limits = append(limits, l)
		}
	}
	slices.SortStableFunc(limits, func(a, b outgrownLimit) int { return cmp.Compare(a.scaled-a.kafka, b.scaled-b.kafka) })
	for i := range limits {
		l := &limits[i]
		left := slices.Clone(spare)
		l.fits = true
		for n, r := range replicas[l.topic] {
			disk := diskOf[l.topic][n]
			left[disk] -= float64(l.scaled - r.Limit - r.Growth) // spare has deducted the present growth
			l.fits = l.fits && left[disk] >= 0 && !disks[disk].LinksOld
		}
		if l.fits {
			spare = left
		}
	}
	slices.SortFunc(limits, func(a, b outgrownLimit) int { return strings.Compare(a.topic, b.topic) })
	return limits
}

// scaleLimit scales a topic's limit for the replica that grows most. A few records say little about
// the topic, so a replica below the mean size counts as if it had that size.
//
// Invariant: scaled exceeds the limit by at least the growth of each replica, and is at least converted.
func scaleLimit(replicas []replicaSize) (l outgrownLimit, outgrown bool) {
	l.topic = replicas[0].Topic
	var totalBytes int64
	for _, r := range replicas {
		if r.Limit <= 0 {
			return l, false
		}
		l.kafka = max(l.kafka, r.Limit)
		totalBytes += r.Bytes
	}
	meanBytes := totalBytes / int64(len(replicas))
	var raise, raiseForNew float64
	for _, r := range replicas {
		if r.Growth <= 0 || r.Bytes <= 0 {
			continue
		}
		bytes := max(r.Bytes, meanBytes)
		// A full partition exceeds its limit by up to a segment, and all of its growth must fit.
		raise = max(raise, math.Ceil(float64(r.Growth)*float64(l.kafka)/float64(min(bytes, l.kafka))))
		if !r.EndsInV2 {
			raiseForNew = max(raiseForNew, math.Ceil(float64(r.Growth)*float64(l.kafka)/float64(bytes)))
			l.fewerRecords = max(l.fewerRecords, float64(r.Growth)/float64(bytes+r.Growth))
		}
	}
	overflows := float64(l.kafka)+raise >= math.MaxInt64
	if overflows { // a huge limit is Kafka 0.8's only way to say unlimited
		return l, false
	}
	l.scaled = l.kafka + int64(raise)
	l.converted = l.kafka + int64(raiseForNew)
	return l, l.fewerRecords > 0
}

// ratios returns the ratio of each topic whose scaled limit fits.
func ratios(limits []outgrownLimit) map[string]conversion.Ratio {
	all := map[string]conversion.Ratio{}
	for _, l := range limits {
		if l.fits {
			all[l.topic] = conversion.Ratio{Kafka: l.kafka, Converted: l.converted}
		}
	}
	return all
}

// importedDiskSizes describes the disks after a finished import.
func (imp *importer) importedDiskSizes(in *inspection, logs []kafkalog.Summary) ([]diskSize, error) {
	dirOf := map[id.TopicPartition]string{}
	for _, d := range imp.dirs() {
		paths, err := kafkalog.ListReplicas(d.Target)
		if err != nil {
			return nil, err
		}
		for tp := range paths {
			dirOf[tp] = d.Source
		}
	}
	var replicas []replicaInDir
	for _, l := range logs {
		size := replicaSize{Topic: l.Topic, Bytes: l.SourceBytes, Growth: l.Growth.From(0), EndsInV2: l.EpochlessTo < l.End}
		dir := dirOf[id.TopicPartition{Topic: l.Topic, Partition: l.Partition}]
		replicas = append(replicas, replicaInDir{size, l.Partition, dir})
	}
	return diskSizes(replicas, imp.retentionLimits(in), in.plan.LinksOldSegments, emptyDiskSpace), nil
}

func surveyedSizes(surveys []kafkalog.DirSurvey) (replicas []replicaInDir) {
	for _, s := range surveys {
		for _, r := range s.Replicas {
			size := replicaSize{
				Topic:    r.Topic,
				Bytes:    r.Bytes,
				Growth:   r.GrowthBytes,
				EndsInV2: slices.Contains(r.Formats, 2),
			}
			replicas = append(replicas, replicaInDir{size, r.Partition, s.Source})
		}
	}
	return replicas
}

// warnOfScaledLimits is for one broker's view of the limits, which another broker may overrule.
func (f *Findings) warnOfScaledLimits(limits []outgrownLimit) {
	var changes []string
	for _, l := range limits {
		if l.fits {
			changes = append(changes, fmt.Sprintf("%s (about %d bytes instead of %d)", l.topic, l.converted, l.kafka))
		}
	}
	if len(changes) > 0 {
		f.warn("leave retention.bytes as it is: the same ratio applies to any value that you set or the topic inherits",
			"message format 2 is larger, so unless another broker's check says otherwise, "+
				"retention.bytes lets each partition of these topics take more space for the same records: %s",
			strings.Join(changes, ", "))
	}
}

func (f *Findings) warnOfKeptLimits(limits []outgrownLimit) {
	var losses []string
	for _, l := range limits {
		if !l.fits {
			losses = append(losses, fmt.Sprintf("%s (%.0f%% fewer; the same number needs %d)",
				l.topic, math.Ceil(100*l.fewerRecords), l.converted))
		}
	}
	if len(losses) > 0 {
		f.warn("let the producers send batches, "+
			"or raise retention.bytes once the disks have the space and the old records have expired",
			"retention.bytes is not scaled for message format 2, because old segments are linked or a higher limit could fill a disk. "+
				"No migrated record is deleted early, "+
				"but if producers send one message per request, these topics hold fewer new records than in Kafka: %s",
			strings.Join(losses, ", "))
	}
}
