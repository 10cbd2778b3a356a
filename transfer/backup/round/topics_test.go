package round

import (
	"context"
	"fmt"
	"slices"
	"strings"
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

func withNewestLevel(t *testing.T, test func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newClusterAt(t, state.MaxLevel, "a", storetest.New())) })
}

// The last point with a topic's records must be exempt from thinning.
func TestExclusionCountsAsADeletionOnlyIfTheTopicHadRecords(t *testing.T) {
	withNewestLevel(t, func(t *testing.T, c *testCluster) {
		c.createTopic("a", 1)[0].produce(1)
		c.createTopic("b", 1)
		c.backUp()
		for _, step := range []struct {
			topic    string
			deletion bool
		}{{"b", false}, {"a", true}} {
			c.configure(step.topic, "backup.enable=false")
			point := c.backUp()
			if point.Deletion != step.deletion || len(point.Topics) != 2 || !point.Topics[1].Excluded {
				t.Errorf("without %s: %+v", step.topic, point)
			}
		}
	})
}

func (c *testCluster) lostTiers() (lost []string) {
	v := c.view.Load()
	for _, tier := range v.LostTiers().GetPartitions() {
		topic, _ := v.TopicByID(id.TopicID(tier.TopicId))
		lost = append(lost, fmt.Sprint(topic.Name, "-", tier.Partition))
	}
	return lost
}

func TestRecoveryListsThePartitionsThatLostTheirRow(t *testing.T) {
	withNewestLevel(t, func(t *testing.T, c *testCluster) {
		tiered, plain := c.createTopic("tiered", 4), c.createTopic("plain", 1)[0]
		withRow, withoutRow, withEmptyRow, expired := tiered[0], tiered[1], tiered[2], tiered[3]
		withRow.produce(20)
		withEmptyRow.deleteBelow(0)
		c.backUp()
		recoverFromIt := c.saveMetadata()
		for _, p := range []*testPartition{withoutRow, withEmptyRow, expired, plain} {
			p.produce(20)
		}
		c.backUp()
		expired.deleteBelow(20)
		c.backUp()
		withoutRow.evictBelow(20)
		recoverFromIt()

		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "once the original has stopped")
		if got := c.lostTiers(); !slices.Equal(got, []string{"tiered-1", "tiered-2"}) {
			t.Errorf("lost tiers: %q", got)
		}
		time.Sleep(2 * interval)
		c.backUp()
		if got := c.lostTiers(); len(got) > 0 || withoutRow.tier().Start != 0 || withoutRow.tier().End != 20 {
			t.Errorf("after a round, the lost tiers are %q and the row is %+v", got, withoutRow.tier())
		}
		c.failRequests(store.OpList, format.PointPrefix) // the points are examined once for each recovery
		c.backUp()
	})
}

// The chain is the only reference to the evicted records.
func TestRecoveredExclusionDoesNotDropATieredChain(t *testing.T) {
	withNewestLevel(t, func(t *testing.T, c *testCluster) {
		p := c.createTopic("tiered", 1)[0]
		c.configure("tiered", "remote.storage.enable=false", "remote.log.delete.on.disable=true", "backup.enable=false")
		c.backUp()
		recoverFromIt := c.saveMetadata()
		c.configure("tiered", "backup.enable=true", "remote.storage.enable=true", "remote.log.delete.on.disable=false")
		p.produce(20)
		c.backUp()
		p.evictBelow(20)
		recoverFromIt()
		time.Sleep(2 * interval)
		if got, _ := p.read(firstChain(c.backUp())); len(got) != 20 {
			t.Errorf("the backup has %d records", len(got))
		}
	})
}

// A restored topic shares its origin's manifest, and the two may have different starts.
func TestSharedManifestKeepsWhatItsLowestRowNeeds(t *testing.T) {
	for _, starts := range [][]int64{{0, 15}, {15, 0}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, "a", storetest.New())
			partitions := c.createTopic("tiered", 2)
			partitions[0].produce(20)
			c.failRequests(store.OpPut, format.PointPrefix) // so that only the rows reference the objects
			c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "denied")
			whole := partitions[0].tier()
			for n, p := range partitions {
				c.do(&pb.Command{Body: &pb.Command_CommitTiers{CommitTiers: &pb.CommitTiers{Partitions: []*pb.TierCommit{{
					TopicId: p.key.Topic[:], Partition: int32(n), PreviousManifest: p.tier().Manifest,
					Tier: &pb.Tier{Start: starts[n], End: 20, Manifest: whole.Manifest},
				}}}}})
			}
			c.collectAll()
			partitions[0].checkRow(&whole)
		})
	}
}

func TestRestoredTopicIsBackedUpFromItsPointOnlyOnce(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		origin := c.backUp()
		must(c.restores().Topic(t.Context(), backupapi.Request{Topic: "plain", As: "copy"}))
		if chain := firstChain(c.backUp()); chain.Manifest != firstChain(origin).Manifest {
			t.Errorf("the copy's chain is %+v", chain)
		}
		c.failRequests(store.OpGet, origin.Key())
		c.backUp()
	})
}

func TestRestoreWhosePointIsLostMakesAPartialPoint(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		origin := c.backUp()
		must(c.restores().Topic(t.Context(), backupapi.Request{Topic: "plain", As: "copy"}))
		c.remove(origin.Key())
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "copy-0 is not backed up: the partition is being restored")
	})
}

func TestManifestOfAnEmptyRowIsNotNeeded(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.deleteBelow(20)
		c.backUp()
		time.Sleep(retention)
		c.collectAll()
		c.checkNoOrphans()
		if c.leader.check(t.Context()); !c.healthy() {
			t.Errorf("status %v", c.view.Load().Backup())
		}
	})
}

func TestLossThatIsReportedDuringACheckOutlastsIt(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		key := c.objectAt(0)
		c.store.Before(func(_ context.Context, op store.Op, prefix string) error {
			if op == store.OpList && strings.HasPrefix(prefix, format.ObjectPrefix) {
				check(c.reportLost(key))
			}
			return nil
		})
		c.leader.check(t.Context())
		if c.expectError(key); !p.evictionHeld() {
			t.Error("eviction is not held")
		}
	})
}

func TestReportWithRepairUploadsAtOnce(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		key := c.objectAt(0)
		c.remove(key)
		if remaining := must(c.leader.ReportLost(t.Context(), map[string]bool{key: true}, true)); len(remaining) > 0 {
			t.Errorf("%v remain", remaining)
		}
		c.expectRestorable()
	})
}

func TestBackupBeginsAgainAfterTheLossOfEveryPoint(t *testing.T) {
	withPartition(t, "plain", func(_ *testing.T, c *testCluster, _ *testPartition) {
		key := c.backUp().Key()
		c.remove(key)
		check(c.reportLost(key))
		c.restart()
		c.backUp()
		c.expectRestorable()
	})
}

// No check has seen the objects that only the earlier manifest references.
func TestEarlierManifestIsCheckedBeforeTheStatusIsHealthy(t *testing.T) {
	withPartition(t, "tiered", func(_ *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		evicted := c.objectAt(0)
		p.evictBelow(20)
		p.produce(20)
		c.backUp()
		c.remove(evicted)
		c.remove(p.tier().Manifest)
		check(c.reportLost(p.tier().Manifest))
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, evicted)
	})
}

func TestOffsetsTopicIsLeftToTheSnapshot(t *testing.T) {
	withNewestLevel(t, func(t *testing.T, c *testCluster) {
		c.do(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{
			Name: state.OffsetsTopic, TopicId: []byte("0123456789abcdef"), Assignments: []*pb.Assignment{{Replicas: []int32{0}}},
		}}})
		if topics := c.backUp().Topics; len(topics) > 0 {
			t.Errorf("%+v", topics)
		}
	})
}

// No check has confirmed that the saved keys are all that is lost.
func TestNewLeaderChecksFirstIfTheListOfLossesIsFull(t *testing.T) {
	withPartition(t, "plain", func(_ *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		c.remove(c.objectAt(0))
		c.setBackupState(func(b *pb.BackupState) { b.LostObjects = slices.Repeat([]string{"objects/other"}, maxSavedLosses) })
		c.restart()
		c.backUp()
		c.expectRestorable()
	})
}
