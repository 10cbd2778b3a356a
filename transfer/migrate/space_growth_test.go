package migrate

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
	"github.com/barnabas-mq/barnabas/transfer/migrate/diskcheck"
)

func unlimitedGrowth(d DirSpace, rate float64) map[uint64]diskGrowth {
	return map[uint64]diskGrowth{kafkalog.Device(d.Path): {rate, []growth{{perSecond: rate, limit: math.Inf(1)}}}}
}

// Each disk has 10 GB free, and each segment holds 100 MB.
func TestForecastAllowsForRetention(t *testing.T) {
	type replica struct {
		topic            string
		ms, bytes        int64 // the limits
		size, conversion int64
		rate             float64
		oldest, lag      time.Duration
		compacts         bool
	}
	const hour, none = 3600_000, -1
	hourly := replica{ms: hour, bytes: none, size: 3e9, rate: 1e6, oldest: time.Hour}
	with := func(change func(*replica)) replica {
		r := hourly
		change(&r)
		return r
	}
	unlimited := replica{ms: none, bytes: none, rate: 1e5}
	for name, c := range map[string]struct {
		replicas []replica
		want     string
	}{
		"time limit":                 {[]replica{hourly}, "within about 3.7 GB"},
		"size limit":                 {[]replica{{ms: none, bytes: 2e9, rate: 1e6}}, "within about 2.1 GB"},
		"the lower limit decides":    {[]replica{{ms: hour, bytes: 1e9, rate: 1e6}}, "within about 1.1 GB"},
		"a slow segment is rolled":   {[]replica{{ms: hour, bytes: none, rate: 10}}, "within about 6.1 MB"},
		"usually written faster":     {[]replica{with(func(r *replica) { r.size = 8e9 })}, "within about 8.1 GB"},
		"conversion":                 {[]replica{with(func(r *replica) { r.conversion = 3e9 })}, "within about 7.3 GB"},
		"deletion is delayed":        {[]replica{with(func(r *replica) { r.lag = time.Hour })}, "within about 7.4 GB"},
		"idle replicas fill again":   {[]replica{hourly, {ms: hour, bytes: none, size: 2e9}}, "within about 5.8 GB"},
		"writers change partition":   {[]replica{{ms: 168 * hour, bytes: 6e9, rate: 1e6}, {ms: 168 * hour, bytes: 6e9}}, "lasts about 165 minutes"},
		"a partition has few writes": {[]replica{{ms: hour, bytes: 2e9, rate: 1e6}, {ms: hour, bytes: 2e9, rate: 10}}, "within about 4.2 GB"},
		"an idle topic with a limit": {[]replica{hourly, {topic: "idle", ms: none, bytes: 50e9}}, "within about 3.7 GB"},
		"time limits all partitions": {[]replica{with(func(r *replica) { r.bytes = 50e9 }), {ms: hour, bytes: 50e9}}, "within about 3.7 GB"},
		"idle and without a limit":   {[]replica{hourly, {ms: none, bytes: none, size: 50e9}}, "within about 3.7 GB"},
		"offsets become metadata":    {[]replica{hourly, {topic: kafkameta.OffsetsTopic, ms: none, bytes: none, rate: 1e5}}, "within about 3.8 GB"},
		"idle ones cause no alarm":   {[]replica{unlimited, {ms: hour, bytes: none, size: 50e9}}, "lasts about 27 hours"},
		"no second copy fits":        {[]replica{{ms: 5 * hour, bytes: none, size: 18e9, rate: 1e6}}, "lasts about 165 minutes"},
		"only one topic has a limit": {[]replica{hourly, unlimited}, "lasts about 17 hours"},
		"timestamps in the future":   {[]replica{with(func(r *replica) { r.oldest = 2 * time.Hour })}, "lasts about 165 minutes"},
		"compaction rewrites":        {[]replica{{ms: none, bytes: none, size: 5e9, rate: 1e5, compacts: true}}, "lasts about 13 hours"},
		"compaction and deletion":    {[]replica{with(func(r *replica) { r.compacts = true })}, "within about 6.8 GB"},
		"idle and compacted":         {[]replica{hourly, {ms: none, bytes: none, size: 50e9, compacts: true}}, "within about 3.7 GB"},
		"a rewrite does not fit":     {[]replica{{ms: none, bytes: none, size: 11e9, rate: 1, compacts: true}}, "compaction may fill"},
	} {
		survey := kafkalog.DirSurvey{Source: t.TempDir()}
		writes, rules := map[string]diskcheck.Writes{}, map[id.TopicPartition]cleanup{}
		for i, r := range c.replicas {
			tp := id.TopicPartition{Topic: r.topic, Partition: int32(i)}
			path := filepath.Join(survey.Source, partitionName(tp))
			survey.Replicas = append(survey.Replicas,
				kafkalog.ReplicaSurvey{Topic: tp.Topic, Partition: tp.Partition, Path: path, Bytes: r.size, GrowthBytes: r.conversion})
			writes[path] = diskcheck.Writes{BytesPerSecond: r.rate, OldestAge: r.oldest}
			rules[tp] = cleanup{kafkalog.Retention{Ms: r.ms, Bytes: r.bytes, SegmentBytes: 1e8}, r.compacts, 7 * 24 * time.Hour, r.lag.Seconds()}
		}
		report := CheckReport{Dirs: []DirSpace{{Path: survey.Source, FreeBytes: 10e9}}}
		report.forecastSpace(growthByDevice([]kafkalog.DirSurvey{survey}, writes, rules))
		if text := report.String(); !strings.Contains(text, c.want) || strings.Contains(text, "within") == strings.Contains(text, "lasts") {
			t.Errorf("%s: want %q in:\n%s", name, c.want, text)
		}
	}
}

func TestAgeOfTheOldestSegmentIsMeasured(t *testing.T) {
	dir := t.TempDir()
	putFile(t, "x", dir, "a-0", segment)
	dayAgo := time.Now().Add(-24 * time.Hour)
	if err := os.Chtimes(filepath.Join(dir, "a-0", segment), dayAgo, dayAgo); err != nil {
		t.Fatal(err)
	}
	age := measureWrites(t.Context(), []DirSpace{{Path: dir}})[filepath.Join(dir, "a-0")].OldestAge
	expectEqual(t, age.Truncate(time.Hour), 24*time.Hour)
}
