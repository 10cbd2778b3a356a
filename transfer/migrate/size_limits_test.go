package migrate

import (
	"math"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// withMargin returns the capacity of a disk whose limits may take the given space.
func withMargin(space int64) int64 { return space + space/9 }

func TestSizeLimitIsScaledOnlyForCopiesThatTheDiskHolds(t *testing.T) {
	limits := map[id.TopicPartition]kafkalog.Retention{{Topic: "old"}: {Bytes: 400}, {Topic: "old", Partition: 1}: {Bytes: 400},
		{Topic: "new"}: {Bytes: 100, SegmentBytes: 30}, {Topic: "unlimited"}: {Bytes: -1, SegmentBytes: 1000}}
	needed := withMargin(2*540 + 100 + 30 + 70 + 5)
	const kept = "fewer new records than in Kafka: old (26% fewer; the same number needs 540)"
	for _, c := range []struct {
		links    bool
		capacity int64
		want     string
	}{
		{false, needed, "more space for the same records: old (about 540 bytes instead of 400)"},
		{false, needed - 1, kept},
		{false, -1, kept},
		{true, needed, kept},
	} {
		replicas := surveyedSizes([]kafkalog.DirSurvey{
			{Source: t.TempDir(), Replicas: []kafkalog.ReplicaSurvey{{Topic: "old", Bytes: 20, GrowthBytes: 7}, {Topic: "new"}}},
			{Source: t.TempDir(), Replicas: []kafkalog.ReplicaSurvey{{Topic: "old", Partition: 1, Bytes: 4, GrowthBytes: 1},
				{Topic: "unlimited", Bytes: 50, GrowthBytes: 20}, {Topic: "old", Partition: 9, Bytes: 4, GrowthBytes: 1}}}}) // the last is not assigned
		outgrown := outgrownLimits(diskSizes(replicas, limits, c.links, func(string) int64 { return c.capacity }))
		var findings Findings
		findings.warnOfScaledLimits(outgrown)
		findings.warnOfKeptLimits(outgrown)
		if len(findings) != 1 || !strings.HasSuffix(findings[0].Message, c.want) {
			t.Errorf("%+v: %v", c, findings)
		}
		expectEqual(t, strings.Contains(findings.String(), "leave retention.bytes as it is"), c.want != kept)
	}
}

func TestScaledLimits(t *testing.T) {
	disk := func(space int64, replicas ...replicaSize) diskSize {
		return diskSize{Capacity: withMargin(space), Replicas: replicas}
	}
	replica := func(topic string, bytes, growth, limit int64) replicaSize {
		return replicaSize{Topic: topic, Bytes: bytes, Growth: growth, Limit: limit}
	}
	const large = 1 << 50
	half, archive := replica("a", 200, 70, 400), replica("archive", 10, 0, 1<<40)
	segmented := replicaSize{Topic: "a", Bytes: 200, Growth: 70, Limit: 400, SegmentBytes: 100}
	for name, c := range map[string]struct {
		disks []diskSize
		want  int64 // the scaled limit of topic a; 0 if it stays
	}{
		"half full":                    {[]diskSize{disk(large, half)}, 540},
		"a segment above the limit":    {[]diskSize{disk(large, replica("a", 500, 175, 400))}, 540},
		"its growth does not fit":      {[]diskSize{disk(674, replica("a", 500, 175, 400))}, 0},
		"the highest ratio and limit":  {[]diskSize{disk(large, half), disk(large, replica("a", 200, 100, 300))}, 600},
		"a tiny replica's ratio":       {[]diskSize{disk(large, replica("a", 399, 4, 400), replica("a", 1, 2, 400))}, 405},
		"a small replica's growth":     {[]diskSize{disk(large, replica("a", 900, 9, 400), replica("a", 100, 80, 400))}, 464},
		"a segment fits":               {[]diskSize{disk(640, segmented)}, 540},
		"a segment does not fit":       {[]diskSize{disk(639, segmented)}, 0},
		"segments exceed the disk":     {[]diskSize{disk(440, segmented)}, 0},
		"not grown":                    {[]diskSize{disk(large, replica("a", 200, 0, 400))}, 0},
		"new records are in format v2": {[]diskSize{disk(large, replicaSize{Topic: "a", Bytes: 200, Growth: 70, Limit: 400, EndsInV2: true})}, 0},
		"unlimited on another broker":  {[]diskSize{disk(large, half), disk(large, replica("a", 200, 70, -1))}, 0},
		"unlimited in Kafka 0.8":       {[]diskSize{disk(large, replica("a", 200, 70, math.MaxInt64))}, 0},
		"an empty replica's disk fits": {[]diskSize{disk(large, half), disk(540, replica("a", 0, 0, 400))}, 540},
		"an empty replica's is small":  {[]diskSize{disk(large, half), disk(539, replica("a", 0, 0, 400))}, 0},
		"limits exceed the disk":       {[]diskSize{disk(350, half, archive)}, 540},
		"and so would the raise":       {[]diskSize{disk(349, half, archive)}, 0},
		"beside a topic that is large": {[]diskSize{disk(4540+70, replica("A", 200, 70, 4000), half)}, 540},
		"after a topic that is small":  {[]diskSize{disk(540+53, half, replica("b", 20, 7, 40))}, 0},
	} {
		if got := ratios(outgrownLimits(c.disks))["a"].Converted; got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestTinyReplicaDoesNotDecideTheForecastOfFewerRecords(t *testing.T) {
	l, _ := scaleLimit([]replicaSize{{Bytes: 399, Growth: 4, Limit: 400}, {Bytes: 1, Growth: 2, Limit: 400}})
	if l.fewerRecords > 0.01 {
		t.Errorf("the forecast is %.0f%% fewer records", 100*l.fewerRecords)
	}
}
