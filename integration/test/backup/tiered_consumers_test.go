package backup

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestManyColdPartitionsWithASmallCache(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const records, size = 10, 10_000
		c := startTiered(t, 1, map[string]string{"object.storage.cache.bytes": fmt.Sprint(4 << 20)})
		tp := createTopic(t, c.Brokers(), "wide", 200, evictSoon)
		tp.fill(records, size)
		tp.wantFilled(tp.consumer(), records, size)
		tp.wantFilled(tp.consumer(kgo.MaxVersions(kversion.V0_8_2())), records, size)

		fixture.AwaitCLI(t, "", "config", "set", "group", "shared", "share.auto.offset.reset=earliest", "--bootstrap-server", c.Bootstrap())
		seen := map[string]bool{}
		tp.poll(harness.Client(t, c.Brokers(), kgo.ShareGroup("shared"), kgo.ConsumeTopics(tp.name)), func(r *kgo.Record) bool {
			if string(r.Value) != value(r.Partition, r.Offset, size) {
				t.Fatalf("the share group got %.20q at offset %d of partition %d", r.Value, r.Offset, r.Partition)
			}
			seen[value(r.Partition, r.Offset, 10)] = true
			return len(seen) < records*int(tp.partitions)
		})
	})
}
