package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

func TestNewReplicaCopiesOnlyTheLocalPart(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const records, size = 500, 10_000
		c := startTiered(t, 3, nil)
		tp := createTopic(t, c.Brokers(), "moved", 1, evictSoon)
		tp.fill(records, size)
		tp.alter("local.retention.ms=-2", nil) // whatever is copied from now on stays on disk
		admin, old := kadm.NewClient(tp.client), harness.Leaders(t, c.Brokers(), tp.name)[0]
		target := old%3 + 1
		moved, err := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{tp.name: {0: {target}}})
		must(t, cmp.Or(err, moved.Error()))
		fixture.Retry(t, func(ctx context.Context) error {
			topics, err := admin.ListTopics(ctx, tp.name)
			if p := topics[tp.name].Partitions[0]; err == nil && (p.Leader != target || !slices.Equal(p.Replicas, []int32{target})) {
				err = fmt.Errorf("not moved yet: %+v", p)
			}
			return err
		})
		tp.wantFilled(tp.consumer(), records, size)
		dirs, err := admin.DescribeBrokerLogDirs(t.Context(), target, nil)
		must(t, err)
		if copied, ok := dirs.LookupPartition(tp.name, 0); !ok || copied.Size > records*size/10 {
			t.Errorf("the new replica of %d bytes of records is %+v", records*size, copied)
		}
	})
}
