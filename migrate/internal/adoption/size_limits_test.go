package adoption

import (
	"math"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/migrate/internal/kafkalog"
)

func TestSizeLimitIsRaisedOnlyForCopiesThatTheDiskHolds(t *testing.T) {
	limits := map[id.TopicPartition]kafkalog.Retention{{Topic: "old"}: {Bytes: 400}, {Topic: "old", Partition: 1}: {Bytes: 400},
		{Topic: "new"}: {Bytes: 100}, {Topic: "unlimited"}: {Bytes: -1}}
	const needed = 2*540 + 100 + 70 + 5
	for _, c := range []struct {
		links    bool
		capacity int64
		want     string
	}{
		{false, needed, "raises retention.bytes of old (from 400 to about 540)"},
		{false, needed - 1, "this much: old (140 B)"},
		{false, -1, "this much: old (140 B)"},
		{true, needed, "this much: old (140 B)"},
	} {
		var r CheckReport
		replicas := surveyedSizes([]kafkalog.DirSurvey{
			{Source: t.TempDir(), Replicas: []kafkalog.ReplicaSurvey{{Topic: "old", RebuiltBytes: 540, GrowthBytes: 140}, {Topic: "new"}}},
			{Source: t.TempDir(), Replicas: []kafkalog.ReplicaSurvey{{Topic: "old", Partition: 1, RebuiltBytes: 4, GrowthBytes: 1},
				{Topic: "unlimited", RebuiltBytes: 70, GrowthBytes: 20}, {Topic: "unassigned", RebuiltBytes: 5, GrowthBytes: 1}}}})
		r.reportSizeLimits(planSizeLimits(replicas, limits, c.links, func(string) int64 { return c.capacity }))
		if len(r.Findings) != 1 || !strings.HasSuffix(r.Findings[0].Message, c.want) {
			t.Errorf("%+v: %v", c, r.Findings)
		}
	}
}

func TestLimitsThatExceedTheDiskAnywayDoNotPreventARaise(t *testing.T) {
	old, archive := id.TopicPartition{Topic: "old"}, id.TopicPartition{Topic: "archive"}
	limits := map[id.TopicPartition]kafkalog.Retention{old: {Bytes: 400}, archive: {Bytes: 1 << 40}}
	dir := t.TempDir()
	replicas := []replicaSize{{old, dir, 540, 140}, {archive, dir, 10, 0}}
	for capacity, want := range map[int64]bool{550: true, 549: false} {
		if got := planSizeLimits(replicas, limits, false, func(string) int64 { return capacity }).MayRaise; got != want {
			t.Errorf("with a disk of %d bytes, MayRaise is %t", capacity, got)
		}
	}
}

func TestAnyBrokerOfATopicCanKeepItsSizeLimit(t *testing.T) {
	first := sizeLimits{true, map[string]sizeLimit{"a": {400, 100}, "unlimited elsewhere": {400, 100}, "not grown": {400, 0}, "huge": {math.MaxInt64 - 1, 5}}}
	second := sizeLimits{true, map[string]sizeLimit{"a": {300, 140}, "unlimited elsewhere": {-1, 100}}}
	expectEqual(t, raisedLimits([]sizeLimits{first, second}), map[string]int64{"a": 540, "huge": math.MaxInt64})
	second.MayRaise = false
	expectEqual(t, raisedLimits([]sizeLimits{second, first}), map[string]int64{"huge": math.MaxInt64})
}
