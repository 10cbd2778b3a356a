package round

import (
	"slices"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

func TestCollectionRequiresATrustedStore(t *testing.T) {
	for name, doubt := range map[string]func(*testCluster){
		"trusted": nil,
		"unchecked": func(c *testCluster) {
			check(c.leader.update(c.t.Context(), func(b *pb.BackupState) { b.Unchecked = true }))
		},
		"repair pending": func(c *testCluster) { c.leader.damage.repairable = true },
		"short listing":  func(c *testCluster) { c.leader.checkErr = format.ErrShortListing },
	} {
		withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
			orphan := c.backUp().Round.NewKey(format.PackKind)
			check(c.store.Put(t.Context(), orphan, nil))
			if doubt != nil {
				doubt(c)
			}
			c.collectAll()
			kept := slices.Contains(c.store.Keys(""), orphan)
			if kept != (doubt != nil) {
				t.Errorf("%s: the unreferenced object was kept: %v", name, kept)
			}
		})
	}
}

func TestDrillRefusesToClaimItsStore(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		check(c.leader.update(t.Context(), func(b *pb.BackupState) {
			b.Mode = pb.BackupMode_BACKUP_DRILL
			b.Store = c.leader.cfg.Location
		}))
		c.expectReadOnly(pb.BackupMode_BACKUP_DRILL, "")
	})
}

func TestEvictionRequiresTheClaimThatBeganTheRound(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(20)
		p.beforeRead = func() { check(c.store.Delete(t.Context(), "generations/1")) }
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "lost its claim")
		if p.tier().End != 20 {
			t.Errorf("row %+v was committed", p.tier())
		}
	})
}

func TestRoundRefusesAPointAheadOfTheRaftLog(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		ahead := *c.backUp()
		ahead.Round.Number += 1000
		check(format.WritePoint(t.Context(), c.store, &ahead))
		c.restart()
		p.produce(1)
		c.expectFailure(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
		c.expectReadOnly(pb.BackupMode_BACKUP_SUPERSEDED, "another copy of this cluster")
	})
}
