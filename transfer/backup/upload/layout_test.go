package upload_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

func TestStableRecordsAreSealedFromHalfAnObject(t *testing.T) {
	for _, c := range []struct {
		batches  int
		unstable id.Offset
		want     string
	}{{4, 0, "[] [4]"}, {5, 0, "[5] []"}, {7, 3, "[] [7]"}, {7, 2, "[5] [7]"}, {25, 0, "[10 20 25] []"}} {
		withPartition(t, c.want, func(_ *testing.T, p *partition) {
			p.produce(c.batches)
			p.unstable = c.unstable
			p.wantLayout(p.backUp(), c.want)
		})
	}
}

func TestTailCountsTowardsHalfAnObjectOnlyWhereItIsStable(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.produce(8)
		p.unstable = 8
		p.wantLayout(p.backUp(), "[] [8]")
		p.unstable = 1
		p.wantLayout(p.backUp(), "[] [8]")
		p.unstable = 0
		p.wantLayout(p.backUp(), "[8] []")
	})
}

// Retention and eviction then work as on the local segments.
func TestTieredObjectsEndWithTheLocalSegments(t *testing.T) {
	for tiered, want := range map[bool]string{true: "[3 6] [7]", false: "[] [7]"} {
		withPartition(t, want, func(t *testing.T, p *partition) {
			p.tiered, p.segmentBatches = tiered, 3
			p.uploader.SegmentBytes = upload.SegmentBytes
			p.produce(7)
			p.wantLayout(p.backUp(), want)
			if tiered && (p.row().End != 6 || string(p.manifest().Producers) != "producers at 6") {
				t.Errorf("row %+v, producers %q", p.row(), p.manifest().Producers)
			}
		})
	}
	withPartition(t, "other objects span them", func(t *testing.T, p *partition) {
		p.segmentBatches = 3
		p.produce(6)
		p.wantLayout(p.backUp(), "[6] []")
		if p.row().End != 0 || p.manifest().Producers != nil {
			t.Errorf("row %+v, producers %q", p.row(), p.manifest().Producers)
		}
	})
}

func TestTieringAdoptsTheSegmentsOfTheBackup(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.segmentAndTail()
		segment := p.objectAt(0)
		p.tiered = true
		c := p.backUp()
		if !c.Tiered || p.objectAt(0) != segment || p.row().Manifest != c.Manifest.Key || string(p.manifest().Producers) != "producers at 10" {
			t.Errorf("chain %+v, row %+v", c, p.row())
		}
		if r := p.upload(); r.Commit != nil || r.Chain.Manifest != c.Manifest {
			t.Errorf("an idle round returned %+v", r)
		}
	})
}

func TestTieringWithoutASegmentHasNoRow(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.produce(2)
		if r := p.upload(); r.Chain.Tiered || r.Commit != nil || r.Chain.Manifest.Key != "" {
			t.Errorf("%+v", r)
		}
	})
}

// With remote.log.copy.disable, a restore still needs the producer state to leave the segments remote.
func TestSuspendedTieringKeepsTheRowAndTheChainTiered(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.produce(10)
		p.backUp()
		p.tiered, p.start = false, 10
		p.produce(10)
		c := p.backUp()
		if !c.Tiered || c.Start != 0 || p.row().End != 10 || string(p.manifest().Producers) != "producers at 20" {
			t.Errorf("chain %+v, row %+v", c, p.row())
		}
	})
}

func TestManifestListsEachKnownLeaderEpoch(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		for _, epoch := range []id.LeaderEpoch{-1, 0, 0, 3, 4} {
			p.leaderEpoch = epoch
			p.produce(5)
			p.task.Previous.LeaderEpoch = epoch
			p.backUp()
		}
		want := []format.Epoch{{Epoch: 0, Start: 5}, {Epoch: 3, Start: 15}, {Epoch: 4, Start: 20}}
		if got := p.manifest().Epochs; !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}

func TestRoundThatRunsOutOfTimeListsNoLaterEpoch(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(10)
		p.leaderEpoch++
		p.produce(10)
		p.slowReads(budget)
		c := p.try().Chain
		p.wantLayout(c, "[10] []")
		if !c.Partial || c.Manifest.LastEpoch != 0 {
			t.Errorf("%+v", c)
		}
		p.backUp()
	})
}

// Only a manifest that is at least as long can replace the row's.
func TestRenewalReachesTheEndOfTheRowWhateverTheTime(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.produce(20)
		p.backUp()
		p.produce(10)
		p.task.Renew = true
		p.slowReads(budget)
		r := p.try()
		p.wantLayout(r.Chain, "[10 20] []")
		if p.row().Manifest != r.Chain.Manifest.Key {
			t.Errorf("the row is %+v", p.row())
		}
	})
}

func TestExpiredSegmentsLeaveTheManifest(t *testing.T) {
	for start, want := range map[id.Offset]string{9: "[10 20] []", 10: "[20] []", 20: "[] []"} {
		withPartition(t, want, func(t *testing.T, p *partition) {
			p.produce(20)
			before := p.backUp()
			p.start = start
			after := p.backUp()
			p.wantLayout(after, want)
			if rewritten := after.Manifest.Key != before.Manifest.Key; rewritten != (start >= 10) {
				t.Errorf("the manifest was rewritten: %t", rewritten)
			}
		})
	}
}

func TestDeletedRecordsOfATieredPartitionStayDeleted(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.produce(20)
		p.backUp()
		p.do(&pb.Command{Body: &pb.Command_AdvanceTierStarts{AdvanceTierStarts: &pb.AdvanceTierStarts{
			Partitions: []*pb.TierStart{{TopicId: topicID[:], Start: 12}},
		}}})
		if c := p.backUp(); c.Start != 12 || p.row().Start != 12 {
			t.Errorf("chain %+v, row %+v", c, p.row())
		}
	})
}

// unmergedTail backs up blocks that are too large to be merged at once, and too small for a segment object.
func (p *partition) unmergedTail(blocks int) {
	p.uploader.SegmentBytes, p.segmentBatches = upload.SegmentBytes, 1000
	for range blocks {
		p.append(2<<10, 1, 0)
		p.upload()
	}
}

func TestSmallUploadsJoinThePrecedingBlock(t *testing.T) {
	for _, c := range []struct {
		first, second int
		want          string
	}{
		{1024, 100, "[] [2]"}, {1025, 100, "[] [1 2]"}, // four times the floor of 256 bytes
		{4000, 1000, "[] [2]"}, {4001, 1000, "[] [1 2]"},
		{100, 2047, "[] [2]"}, {100, 2048, "[] [1 2]"},
	} {
		withPartition(t, fmt.Sprint(c), func(_ *testing.T, p *partition) {
			p.uploader.SegmentBytes, p.segmentBatches = upload.SegmentBytes, 1
			p.append(c.first, 1, 0)
			p.backUp()
			p.append(c.second, 1, 0)
			p.wantLayout(p.backUp(), c.want)
		})
	}
}

func TestTailIsConsolidatedShortlyBeforeEachHour(t *testing.T) {
	for _, c := range []struct {
		uploadedAt, at time.Duration
		want           string
	}{
		{0, 50*time.Minute - time.Millisecond, "[] [1 2]"},
		{0, 50 * time.Minute, "[] [2]"},
		{46 * time.Minute, 51*time.Minute - time.Millisecond, "[] [1 2]"},
		{46 * time.Minute, 51 * time.Minute, "[] [2]"},
		{50 * time.Minute, time.Hour, "[] [1 2]"},
	} {
		withPartition(t, fmt.Sprint(c), func(t *testing.T, p *partition) {
			time.Sleep(c.uploadedAt)
			p.unmergedTail(2)
			time.Sleep(c.at - c.uploadedAt)
			merged := p.backUp()
			p.wantLayout(merged, c.want)
			if len(merged.Tail) > 1 {
				return
			}
			time.Sleep(time.Hour)
			if again := p.backUp(); again.Tail[0] != merged.Tail[0] {
				t.Error("an idle tail was merged again")
			}
		})
	}
}

func TestFrequentRoundsConsolidateEarly(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.unmergedTail(63)
		if c := p.backUp(); len(c.Tail) != 63 {
			t.Fatalf("the tail has %d blocks", len(c.Tail))
		}
		p.unmergedTail(1)
		p.wantLayout(p.backUp(), "[64] []") // 128 KiB are worth an object
	})
}

func TestSmallTailIsSealedAfterADay(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.produce(2)
		p.backUp()
		time.Sleep(time.Hour)
		p.backUp() // consolidates the tail
		time.Sleep(24*time.Hour - time.Millisecond)
		p.wantLayout(p.backUp(), "[] [2]")
		time.Sleep(time.Millisecond)
		p.wantLayout(p.backUp(), "[2] []")
	})
}

// A long open transaction can leave a tail of any size.
func TestConsolidationUploadsAtMostOneFullBlock(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.uploader.SegmentBytes, p.segmentBatches = upload.SegmentBytes, 1000
		for range 3 {
			p.append(format.BlockBytes/2, 1, 0)
			p.unstable++
			p.upload()
		}
		time.Sleep(time.Hour)
		p.wantLayout(p.backUp(), "[] [1 3]")
	})
}

func TestRewritesWaitWhileNewRecordsUseUpTheRound(t *testing.T) {
	for tailBatches, want := range map[int]string{39: "[] [10 20 30 39 40]", 40: "[10] [20 30 40]"} {
		withPartition(t, want, func(_ *testing.T, p *partition) {
			p.produce(tailBatches)
			p.unstable = p.end()
			p.backUp()
			p.unstable = 0
			p.append(3000, 1, 0)
			p.slowReads(budget)
			p.wantLayout(p.try().Chain, want) // a tail of four objects cannot wait
		})
	}
}

func TestBlockSpansLocalSegments(t *testing.T) {
	for _, c := range []struct {
		name      string
		timestamp int64
		apart     time.Duration
		second    int
		want      string
	}{
		{"with timestamps", 1, time.Hour, 100, "[] [2]"},
		{"without, but written together", record.NoTimestamp, time.Second, 100, "[] [2]"},
		{"without, and written apart", record.NoTimestamp, time.Second + time.Millisecond, 100, "[] [1 2]"},
		{"that fill it", 1, 0, 900, "[] [2]"},
		{"that exceed it", 1, 0, 901, "[] [1 2]"},
	} {
		withPartition(t, c.name, func(_ *testing.T, p *partition) {
			p.segmentBatches, p.unstable = 1, 2
			p.append(100, c.timestamp, 0)
			time.Sleep(c.apart)
			p.append(c.second, c.timestamp, 0)
			p.wantLayout(p.backUp(), c.want)
		})
	}
}

func TestBlockListsEachAbortedTransactionOnce(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.segmentBatches = 2
		p.produce(6)
		p.aborted = []tier.RemoteAbort{{ProducerID: 1, First: 0, Marker: 5}, {ProducerID: 2, First: 2, Marker: 3}}
		c := p.backUp()
		_, aborted, err := format.ReadBlock(t.Context(), p.objects, p.blocks(&c)[0], nil)
		if err != nil || !slices.Equal(aborted, p.aborted) {
			t.Errorf("%v, %v", aborted, err)
		}
	})
}

func TestFullPackIsStoredBeforeTheNextBlock(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(25)
		p.unstable = 25
		before := p.objects.Requests(store.OpPut)
		p.backUp()
		if puts := p.objects.Requests(store.OpPut) - before; puts != 3 {
			t.Errorf("%d packs, want 3", puts)
		}
	})
}
