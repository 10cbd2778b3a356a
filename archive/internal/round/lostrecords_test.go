package round

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/archive/internal/format"
	"github.com/barnabas-mq/barnabas/archive/internal/store/storetest"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func newUpgradedCluster(t *testing.T) *testCluster {
	c := &testCluster{t: t, state: state.New(), partitions: map[state.TopicIDPartition]*testPartition{}}
	c.do(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "a", Level: state.Release04Level}}})
	for b := range int32(brokers) {
		c.do(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: fmt.Sprint("d", b), Nonce: "first", KeepsLog: true, WantedId: b, MinLevel: 1, MaxLevel: state.Release04Level}}})
	}
	c.useStore(storetest.New())
	return c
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
