package migrate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/migrate/diskcheck"
)

// This file has the forecasts of disk space in the report of Check. Until Finish, Kafka's files stay on the disk,
// so retention and compaction free none of them. space_growth.go models the use of the remaining space over time.

const (
	// writeSample is how long Check watches segments that were written recently.
	writeSample = 2 * time.Second
	// shortForecast is the time to a full disk below which Check warns.
	shortForecast = 24 * time.Hour
)

// measureWrites returns what Kafka writes to each replica, by its directory.
func measureWrites(ctx context.Context, dirs []DirSpace) map[string]diskcheck.Writes {
	scan := func(d DirSpace) diskcheck.Segments {
		segments, _ := diskcheck.Scan(vfs.OS(), []string{d.Path}) // the survey has just listed the directory
		return segments
	}
	before := make([]diskcheck.Segments, len(dirs))
	active := false
	for i, d := range dirs {
		before[i] = scan(d)
		active = active || before[i].Since(before[i]).Partitions > 0
	}
	if active {
		clock.Sleep(ctx, writeSample)
	}
	writes := map[string]diskcheck.Writes{}
	for i, d := range dirs {
		maps.Copy(writes, scan(d).ByPartitionSince(before[i]))
	}
	return writes
}

// forecastSpace works out how long the space lasts that the import leaves. disks is by device.
func (r *CheckReport) forecastSpace(disks map[uint64]diskGrowth) {
	needed := map[uint64]int64{}
	for _, d := range r.Dirs {
		needed[kafkalog.Device(d.Path)] += d.NeededBytes
	}
	for i := range r.Dirs {
		d := &r.Dirs[i]
		device := kafkalog.Device(d.Path)
		left := d.FreeBytes - needed[device]
		disk := disks[device]
		d.WriteBytesPerSecond = int64(disk.kafkaBytesPerSecond)
		if left < 0 || d.WriteBytesPerSecond == 0 {
			continue
		}
		d.CompactionBytes = int64(disk.rewritten())
		// useAfter gives the free space that is in use after some seconds, so this is the level at which retention
		// holds it.
		if peak := disk.useAfter(math.Inf(1)); peak <= float64(left) {
			d.LevelsOffBytes = max(1, int64(peak))
			continue
		}
		d.LastsSeconds = disk.secondsUntil(left)
		if d.CompactionBytes > left {
			r.Findings.warn("free some space first, or run barnabas with log.cleaner.enable=false until `barnabas migrate finish`",
				"compaction may fill %s at any time after the switch: it writes up to %s, and frees none of Kafka's files",
				d.Path, FormatBytes(d.CompactionBytes))
			continue
		}
		if float64(d.LastsSeconds) >= shortForecast.Seconds() {
			continue
		}
		remedy := "run `barnabas migrate finish` before then, or free some space first"
		if d.LinkingSavesBytes > 0 && !r.LinksOldSegments {
			remedy += ", or pass --link-old-segments"
		}
		r.Findings.warn(remedy, "the free space of %s lasts about %s after the switch, "+
			"because retention frees none of Kafka's files",
			d.Path, describeSeconds(d.LastsSeconds))
	}
}

// compactedTopics returns a function that reports whether a topic's own policy, or else the broker's, compacts it.
func (cfg configuration) compactedTopics(in *inspection) func(topic string) bool {
	return func(topic string) bool {
		own := in.cluster.Config("topics", topic)[setting.CleanupPolicy.Name]
		policy := cmp.Or(own, cfg.Properties[setting.CleanupPolicy.Broker])
		return strings.Contains(policy, "compact")
	}
}

// warnOfCompaction reports linked old-format segments whose compacted copies may not fit beside them.
// budget has what the import takes.
func (r *CheckReport) warnOfCompaction(surveys []kafkalog.DirSurvey, budget *spaceBudget, compacted func(topic string) bool) {
	for _, s := range surveys {
		var copies int64
		for _, replica := range s.Replicas {
			if r.LinksOldSegments && compacted(replica.Topic) {
				copies += replica.LinkingSaves
			}
		}
		err := budget.take(s.Source, copies, 0)
		if copies > 0 && err != nil {
			r.Findings.warn("run barnabas with log.cleaner.enable=false until `barnabas migrate finish`",
				"compaction may fill %s: it writes up to %s, and frees none of Kafka's files", s.Source, FormatBytes(copies))
		}
	}
}

// emptyDiskSpace returns how many bytes of logs an empty file system like that of dir holds, or -1 if
// that is unknown.
func emptyDiskSpace(dir string) int64 {
	total, _ := platform.DiskUsage(dir)
	if total <= 0 {
		return -1
	}
	return total - total/20 // ext4 reserves that much by default, and so does a broker on a small disk
}

// forecastRebuild works out the space that this broker needs after the loss of its disks, when it
// fetches every record in format v2. r.Dirs corresponds to surveys.
func (r *CheckReport) forecastRebuild(surveys []kafkalog.DirSurvey, capacity func(dir string) int64) {
	needed := map[uint64]int64{} // by device
	for i, s := range surveys {
		for _, replica := range s.Replicas {
			r.Dirs[i].RebuiltBytes += replica.RebuiltBytes
		}
		needed[kafkalog.Device(s.Source)] += r.Dirs[i].RebuiltBytes
	}
	for _, s := range surveys {
		device, space := kafkalog.Device(s.Source), capacity(s.Source)
		if space >= 0 && needed[device] > space {
			r.Findings.warn("until retention has deleted the old records, replace this disk only with a larger one",
				"a rebuilt broker needs about %s for the disk of %s, which holds %s, because new replicas store message format 2",
				FormatBytes(needed[device]), s.Source, FormatBytes(space))
		}
		delete(needed, device) // one warning for each disk
	}
}

// printForecast continues the report's line about a disk.
func (r *CheckReport) printForecast(w io.Writer, d DirSpace) {
	switch {
	case r.LinksOldSegments:
		fmt.Fprintln(w, "\tsealed segments in formats 0 and 1 are linked, and converted when they are read")
	case d.LinkingSavesBytes > 0:
		fmt.Fprintf(w, "\tsealed segments in formats 0 and 1 are copied; --link-old-segments would save %s\n",
			FormatBytes(d.LinkingSavesBytes))
	}
	switch {
	case d.LastsSeconds > 0:
		fmt.Fprintf(w, "\tat the present %s/s, the rest lasts about %s without `migrate finish`\n",
			FormatBytes(d.WriteBytesPerSecond), describeSeconds(d.LastsSeconds))
	case d.LevelsOffBytes > 0:
		fmt.Fprintf(w, "\tat the present %s/s, retention keeps the new records within about %s, so the rest suffices\n",
			FormatBytes(d.WriteBytesPerSecond), FormatBytes(d.LevelsOffBytes))
	case d.WriteBytesPerSecond == 0:
		fmt.Fprintln(w, "\tKafka is writing nothing now, so how long the rest lasts is unknown")
	}
	if d.CompactionBytes > 0 {
		fmt.Fprintf(w, "\tthat allows for %s that compaction may write beside Kafka's files, and assumes that it removes no new record\n",
			FormatBytes(d.CompactionBytes))
	}
	fmt.Fprintf(w, "\ta rebuilt broker needs about %s for these replicas\n", FormatBytes(d.RebuiltBytes))
}

// describeSeconds rounds down to a unit of which there are at least three.
func describeSeconds(seconds int64) string {
	for _, unit := range []struct {
		name    string
		seconds int64
	}{{"year", 365 * 86400}, {"day", 86400}, {"hour", 3600}, {"minute", 60}} {
		if seconds >= 3*unit.seconds {
			return display.Count(int(seconds/unit.seconds), unit.name)
		}
	}
	return display.Count(int(seconds), "second")
}
