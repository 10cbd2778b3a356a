package round

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// Without addresses to compare, the cluster can be the owner or a copy of it.
func TestOwnershipIsNotDecidedBeforeANodeRegisters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "a", storetest.New())
		original.backUp()
		time.Sleep(interval)
		c := original.clone()
		for _, b := range c.view.Load().LiveBrokers() {
			c.do(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: int32(b.ID), Epoch: uint64(b.Epoch)}}})
		}
		points := c.store.Keys(format.PointPrefix)
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "no node has registered")
		if !slices.Equal(c.store.Keys(format.PointPrefix), points) {
			t.Error("the recovery points have changed")
		}
		c.registerBrokers("second")
		c.backUp()
	})
}

// The compacted log may lack tombstones for the records in the objects that are not lost.
func TestCompactionDuringARepairStartsANewChain(t *testing.T) {
	withPartition(t, "compacted", func(t *testing.T, c *testCluster, p *testPartition) {
		for n := range 40 {
			p.append(entry{key: fmt.Sprint(n), value: "v"})
		}
		c.backUp()
		intact, lost := c.objectAt(19), c.objectAt(45)
		if intact == lost {
			t.Fatal("the offsets share an object")
		}
		c.remove(lost)
		c.leader.check(t.Context())
		p.beforeRead = func() {
			p.beforeRead = nil
			p.compact(0)
		}
		c.backUp()
		c.expectRestorable()
		if c.objectAt(19) == intact {
			t.Error("the chain mixes objects from before and after the compaction")
		}
		must(c.store.Get(t.Context(), intact))
	})
}
