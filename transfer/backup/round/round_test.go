package round

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

// withPartition runs a test on a cluster with one partition of 20 records.
func withPartition(t *testing.T, topic string, test func(*testing.T, *testCluster, *testPartition)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a", storetest.New())
		p := c.createTopic(topic, 1)[0]
		p.produce(20)
		test(t, c, p)
	})
}

func firstChain(p *format.Point) *format.Chain { return &p.Topics[0].Partitions[0] }

func (c *testCluster) age() time.Duration {
	return time.Since(time.UnixMilli(c.view.Load().Backup().CurrentMs))
}

func (c *testCluster) useFullSizeObjects() {
	for _, u := range c.uploaders {
		u.SegmentBytes = upload.SegmentBytes
	}
}

func TestSlowPartitionsShareOnePackPerBroker(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.useFullSizeObjects()
		c.backUp()
		for _, p := range c.createTopic("slow", 1000) {
			p.produce(1)
		}
		before := c.store.Requests(store.OpPut)
		c.checkPoint(c.backUp())
		if puts := c.store.Requests(store.OpPut) - before; puts != brokers+3 {
			t.Errorf("the round made %d PUTs, want %d", puts, brokers+3)
		}
	})
}

func TestTailStaysShortAndIsSealedDaily(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		c.useFullSizeObjects()
		for range 100 {
			p.produce(2)
			if tail := firstChain(c.backUp()).Tail; len(tail) > 4 {
				t.Fatalf("the tail has %d blocks", len(tail))
			}
		}
		time.Sleep(24 * time.Hour)
		if chain := firstChain(c.backUp()); len(chain.Tail) > 0 || chain.Manifest.End != p.end() {
			t.Errorf("after a day the chain is %+v", chain)
		}
	})
}

func TestIdleClusterOnlyReads(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.run()
		time.Sleep(5*deleteDelay + interval/2)
		// A round reads the head and the claim. A check also reads the point, the snapshot, the manifest,
		// and each of the four segment objects with its index.
		const rounds, checks, polls = 18, 3, int(18 * interval / maxPoll)
		for op, want := range map[store.Op]int{store.OpPut: 0, store.OpDelete: 0, store.OpList: rounds + 3*checks, store.OpGet: 2*rounds + 13*checks + polls} {
			before := c.store.Requests(op)
			time.Sleep(rounds * interval)
			if got := c.store.Requests(op) - before; got != want {
				t.Errorf("the idle rounds made %d %s requests, want %d", got, op, want)
			}
		}
		if c.age() > interval {
			t.Errorf("the backup is reported as %v old", c.age())
		}
	})
}

func TestBacklogRespectsQuotaAndStarvesNobody(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		p.produce(200)
		c.createTopic("small", 1)[0].produce(1)
		c.uploaders[0].BytesPerSecond = 300
		began := time.Now()
		for end := id.Offset(0); must(c.leader.Create(t.Context())).Pending; c.leader = New(c.leader.cfg) {
			point := c.leader.previous
			if firstChain(point).End <= end || point.Topics[1].Partitions[0].Partial {
				t.Fatalf("after offset %d the point is %+v", end, point)
			}
			end = firstChain(point).End
		}
		want := time.Duration(p.replicas[0].Size()/300) * time.Second
		if took := time.Since(began); (took-want).Abs() > want/10 || len(c.store.Keys(format.PointPrefix)) < 3 {
			t.Errorf("the backup took %v, want %v in several rounds", took, want)
		}
		c.checkPoint(c.backUp())
	})
}

func TestOfflinePartitionMakesPartialPoint(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		complete := c.backUp()
		p.produce(1)
		p.elect(id.NoBroker)
		time.Sleep(interval)
		resp := must(c.leader.Create(t.Context()))
		if !resp.Point.Partial || !strings.Contains(resp.Warnings[0], "plain-0") || firstChain(c.leader.previous).End != 20 {
			t.Errorf("response %+v, point %+v", resp, c.leader.previous)
		}
		if b := c.view.Load().Backup(); b.Partial != 1 || b.CurrentMs != complete.TimeMs {
			t.Errorf("status %v", b)
		}
		time.Sleep(2 * retention)
		c.collectAll()
		c.checkPoint(must(format.ReadPoint(t.Context(), c.store, complete.Key())))
	})
}

func TestOutageIsReportedAndEnds(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(20)
		c.store.Before(storetest.Fail(store.ErrThrottled, store.OpPut))
		c.run()
		time.Sleep(10 * time.Minute)
		if b := c.view.Load().Backup(); !strings.Contains(b.Error, "throttling") || c.age() < 10*time.Minute || p.tier().End != 20 {
			t.Errorf("during the outage: %v, row %+v", b, p.tier())
		}
		c.store.Before(nil)
		time.Sleep(interval + time.Millisecond)
		if b := c.view.Load().Backup(); b.Error != "" || c.age() > interval || p.tier().End != 40 {
			t.Errorf("after the outage: %v, row %+v", b, p.tier())
		}
	})
}

func TestCollectionDoesNotReportAPastOutage(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, _ *testPartition) {
		c.backUp()
		c.store.Before(storetest.Fail(store.ErrTimeout, store.OpList))
		c.run()
		time.Sleep(deleteDelay + time.Second)
		c.store.Before(nil)
		time.Sleep(interval + time.Second)
		if b := c.view.Load().Backup(); b.Error != "" {
			t.Errorf("after the outage: %s", b.Error)
		}
	})
}

func TestNewLeaderCountsBytesOnce(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.store.After(func(_ context.Context, op store.Op, key string) error {
			if op == store.OpPut && strings.HasSuffix(key, "manifest") && p.row().Leader == 0 {
				p.elect(1)
			}
			return nil
		})
		if c.backUp(); p.tier().End != 0 {
			t.Fatal("a deposed leader's upload was committed")
		}
		p.produce(20)
		c.backUp()
		if row := p.tier(); row.End != 40 || row.Bytes != p.replicas[0].Size() {
			t.Errorf("row %+v, want %d bytes", row, p.replicas[0].Size())
		}
	})
}

func TestCompactedChainIsRenewed(t *testing.T) {
	withPartition(t, "compacted", func(t *testing.T, c *testCluster, p *testPartition) {
		for range 20 {
			p.produce(20)
			c.backUp()
			p.compact(0)
		}
		if size := firstChain(c.backUp()).Bytes(); size > 2000 {
			t.Errorf("the backup of one key has %d bytes", size)
		}
	})
}

func TestMissedTombstoneStartsNewChain(t *testing.T) {
	withPartition(t, "compacted", func(t *testing.T, c *testCluster, p *testPartition) {
		for i := range 100 {
			p.append(entry{key: fmt.Sprint(i), value: "x"})
		}
		c.backUp()
		p.append(entry{key: "7"})
		p.compact(0)
		p.produce(1)
		p.compact(0)
		c.checkPoint(c.backUp())
	})
}

func TestRepairUploadsLostRecordsAgain(t *testing.T) {
	for _, topic := range []string{"plain", "tiered"} {
		withPartition(t, topic, func(t *testing.T, c *testCluster, p *testPartition) {
			c.backUp()
			for _, key := range c.store.Keys(format.ObjectPrefix) {
				c.store.Corrupt(key)
			}
			check(c.leader.Repair(t.Context(), []state.TopicIDPartition{p.key}))
			c.backUp()
			time.Sleep(retention)
			c.collectAll()
			c.checkNoOrphans()
		})
	}
}

func TestLostManifestNeverDropsEvictedRecords(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		row := p.tier()
		p.evictBelow(row.End)
		c.store.Corrupt(row.Manifest)
		p.produce(20)
		c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "delete the records below offset 20")
		if p.tier() != row {
			t.Errorf("the row changed to %+v", p.tier())
		}
		p.deleteBelow(20)
		c.checkPoint(c.backUp())
	})
}

// A mirror's rewind lowers the row's end and keeps its manifest.
func TestRewoundRowTruncatesChain(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		manifest := firstChain(c.backUp()).Manifest.Key
		c.do(&pb.Command{Body: &pb.Command_CommitTiers{CommitTiers: &pb.CommitTiers{Partitions: []*pb.TierCommit{{
			TopicId: p.key.Topic[:], PreviousManifest: manifest, Tier: &pb.Tier{End: 12, Manifest: manifest}}}}}})
		p.electUncleanly(12)
		p.evictBelow(12)
		p.produce(20)
		c.backUp()
		c.checkStore()
	})
}

func TestDeletedTopicLastsForTheWindow(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, _ *testPartition) {
		last := c.backUp()
		time.Sleep(10 * retention) // idle, so last still describes the cluster
		c.deleteTopic("tiered")
		after := c.backUp()
		time.Sleep(retention - 2*deleteDelay)
		c.collectAll()
		c.checkPoint(must(format.ReadPoint(t.Context(), c.store, last.Key())))
		time.Sleep(deleteDelay)
		c.collectAll()
		if keys := c.store.Keys(format.ObjectPrefix); !after.Deletion || !slices.Equal(keys, []string{after.Snapshot}) {
			t.Errorf("%s left %v", after.Name(), keys)
		}
	})
}

func TestPagedManifestFollowsRetention(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		p.produce(11 * format.PageSegments)
		c.backUp()
		if m := must(format.ReadManifest(t.Context(), c.store, p.tier().Manifest)); len(m.Pages) != 2 {
			t.Fatalf("the manifest has %d pages, want 2", len(m.Pages))
		}
		p.deleteBelow(7 * format.PageSegments)
		c.backUp()
		time.Sleep(retention)
		c.collectAll()
		c.checkNoOrphans()
		if got, want := p.tier().Bytes, p.replicas[0].Size(); got != want {
			t.Errorf("the row has %d bytes, want %d", got, want)
		}
	})
}

func TestRowAloneRetainsItsObjects(t *testing.T) {
	withPartition(t, "tiered", func(t *testing.T, c *testCluster, p *testPartition) {
		c.store.Before(func(_ context.Context, op store.Op, key string) error {
			if op == store.OpPut && strings.HasPrefix(key, format.PointPrefix) {
				return store.ErrTimeout
			}
			return nil
		})
		if c.expectFailure(pb.BackupMode_BACKUP_ACTIVE, "timed out"); p.tier().End != 20 {
			t.Fatalf("the row is %+v", p.tier())
		}
		p.evictBelow(20)
		c.collectAll()
		c.checkNoOrphans()
		c.checkPoint(c.backUp())
	})
}

func TestLostIndexOfAnOlderPointRetainsOnlyOlderObjects(t *testing.T) {
	for _, lost := range []func(*format.Point) string{(*format.Point).Key, func(p *format.Point) string { return firstChain(p).Manifest.Key }} {
		withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
			c.store.Corrupt(lost(c.backUp()))
			check(c.leader.Repair(t.Context(), []state.TopicIDPartition{p.key}))
			orphan := c.backUp().Round.NewKey(format.PackKind)
			want := c.store.Keys("")
			check(c.store.Put(t.Context(), orphan, nil))
			if c.collectAll(); !slices.Equal(c.store.Keys(""), want) {
				t.Errorf("the store has %v, want %v", c.store.Keys(""), want)
			}
		})
	}
}

func TestPurgeThatOvertakesTheBarrierMakesThePointPartial(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		commit := func(group string, offset id.Offset) {
			c.do(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: group, Generation: -1,
				From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: "plain", Offset: int64(offset), RetentionMs: -1}}}}})
		}
		commit("abandoned", 1)
		send := c.leader.cfg.Upload
		for _, step := range []struct {
			committed, deleted id.Offset
			partial            int
		}{{4, 4, 1}, {8, 6, 1}, {10, 8, 0}, {12, 12, 1}, {14, 12, 0}} {
			c.leader.cfg.Upload = func(ctx context.Context, b id.BrokerID, req *upload.Request) ([]upload.Result, error) {
				commit("streams", step.committed)
				p.deleteBelow(step.deleted)
				return send(ctx, b, req)
			}
			if out := c.leader.round(t.Context()); out.partial != step.partial || out.point.Partial != (step.partial > 0) {
				t.Errorf("%+v: got %+v", step, out)
			}
		}
	})
}

func TestRetentionDuringFirstUploadLeavesThePointComplete(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		p.beforeRead = func() { p.deleteBelow(min(p.start+4, 12)) }
		point := c.backUp()
		if chain := firstChain(point); chain.Start != 12 || chain.End != 20 {
			t.Errorf("the point has offsets [%d, %d), want [12, 20)", chain.Start, chain.End)
		}
		c.checkPoint(point)
	})
}

func TestDeletionDuringUploadKeepsStoredRecordsInThePoint(t *testing.T) {
	withPartition(t, "plain", func(t *testing.T, c *testCluster, p *testPartition) {
		c.backUp()
		p.produce(10)
		p.beforeRead = func() { p.deleteBelow(25) }
		out := c.leader.round(t.Context())
		if chain := firstChain(c.leader.previous); out.partial != 1 || chain.Start != 0 || chain.End != 20 {
			t.Errorf("%d partitions are partial, and the point has offsets [%d, %d); want 1 and [0, 20)", out.partial, chain.Start, chain.End)
		}
	})
}
