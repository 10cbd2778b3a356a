package round

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

func newUpgradedCluster(t *testing.T) *testCluster {
	return newClusterAt(t, state.MinServedLevel, "a", storetest.New())
}

func TestPointWithLostRecordsIsKeptUntilReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUpgradedCluster(t)
		partitions := c.createTopic("plain", 2)
		for _, p := range partitions {
			p.produce(20)
		}
		last := c.backUp()
		partitions[0].electUncleanly(20) // loses nothing
		partitions[1].electUncleanly(15)
		partitions[1].produce(10)
		c.backUp()
		c.restart()
		time.Sleep(2 * retention)
		c.backUp()
		c.collectAll()
		if lost := c.view.Load().Backup().LostRecords; len(lost) != 1 || lost[0].Point != last.Key() || !slices.Equal(lost[0].Partitions, []int32{1}) {
			t.Fatalf("lost records: %v", lost)
		}
		c.checkPoint(must(format.ReadPoint(t.Context(), c.store, last.Key())))
		if c.leader.Release(t.Context(), "typo", false) == nil {
			t.Error("an unknown point was released")
		}
		for _, dryRun := range []bool{true, false} {
			check(c.leader.Release(t.Context(), last.Name(), dryRun))
			if c.collectAll(); slices.Contains(c.store.Keys(format.PointPrefix), last.Key()) != dryRun {
				t.Errorf("dry run %v left the points %v", dryRun, c.store.Keys(format.PointPrefix))
			}
		}
	})
}

// keptForLosses describes the points that are kept for lost records.
func (c *testCluster) keptForLosses() (kept []string) {
	for _, lost := range c.view.Load().Backup().LostRecords {
		kept = append(kept, fmt.Sprint(lost.Point, " ", lost.Topic, lost.Partitions))
	}
	return kept
}

func TestEachLossIsRecordedOnceUntilItsTopicIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUpgradedCluster(t)
		a, b := c.createTopic("a", 1)[0], c.createTopic("b", 1)[0]
		a.produce(20)
		b.produce(20)
		first := c.backUp()
		a.electUncleanly(15)
		b.electUncleanly(15)
		c.failRequests(store.OpPut, format.PointPrefix) // so that the next round finds the loss again
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "denied")
		c.store.Before(nil)
		second := c.backUp()
		a.electUncleanly(10)
		c.backUp()
		expect := func(want ...string) {
			t.Helper()
			c.backUp()
			if got := c.keptForLosses(); !slices.Equal(got, want) {
				t.Fatalf("%q are kept, want %q", got, want)
			}
		}
		expect(first.Key()+" a[0]", first.Key()+" b[0]", second.Key()+" a[0]")

		must(c.restores().Topic(t.Context(), backupapi.Request{Topic: "a", As: "copy", Point: first.Name()}))
		expect(first.Key()+" a[0]", first.Key()+" b[0]", second.Key()+" a[0]")
		c.finishRestore("copy", 20)
		expect(first.Key()+" b[0]", second.Key()+" a[0]")

		c.useStore(storetest.New())
		expect()
	})
}

// finishRestore reports that the replicas of a restored topic have downloaded some records.
func (c *testCluster) finishRestore(name string, records int) {
	v := c.view.Load()
	topic, _ := v.Topic(name)
	for b := range id.BrokerID(brokers) {
		row, _ := v.Broker(b)
		c.do(&pb.Command{Body: &pb.Command_ReplicasRestored{ReplicasRestored: &pb.ReplicasRestored{
			Broker: int32(b), BrokerEpoch: uint64(row.Epoch), Partitions: []*pb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}},
		}}})
	}
	p := newPartition(c, name, state.TopicIDPartition{Topic: topic.ID})
	p.produce(records)
	c.partitions[p.key] = p
}
