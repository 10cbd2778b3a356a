package upload_test

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/tier"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

// segmentAndTail backs up a segment object with the offsets 0 to 9, and a tail with 10 and 11.
func (p *partition) segmentAndTail() format.Chain {
	p.t.Helper()
	p.produce(10)
	p.backUp()
	p.produce(2)
	c := p.backUp()
	p.wantLayout(c, "[10] [12]")
	return c
}

// replaceLastBatch changes the last batch but not its epoch, as a mirror of an old Kafka may.
func (p *partition) replaceLastBatch() {
	epoch := p.epochs[p.end()-1]
	p.electUncleanly(p.end() - 1)
	p.produce(1)
	p.epochs[p.end()-1] = epoch
}

func TestNewLeaderKeepsOnlyWhatMatchesItsLog(t *testing.T) {
	for name, c := range map[string]struct {
		change                   func(*partition)
		keepsSegment, lostRecord bool
	}{
		"same records":               {func(p *partition) { p.electUncleanly(12) }, true, false},
		"tail with another epoch":    {func(p *partition) { p.electUncleanly(11); p.produce(2) }, true, true},
		"tail with another checksum": {(*partition).replaceLastBatch, true, true},
		"shorter tail":               {func(p *partition) { p.electUncleanly(11) }, true, true},
		"no tail":                    {func(p *partition) { p.electUncleanly(10) }, true, true},
		"other records in the segment": {func(p *partition) {
			p.electUncleanly(9)
			p.produce(4)
		}, false, true},
		"high watermark inside the segment": {func(p *partition) {
			p.electUncleanly(11)
			p.unreplicated = 3
		}, false, true},
		"tail that compaction has relied on": {func(p *partition) {
			p.task.Previous.ReplacedBy = 11
			p.electUncleanly(10)
		}, false, true},
		"chain from a restore": {func(p *partition) {
			p.task.Previous.LeaderEpoch = -1
			p.electUncleanly(10)
		}, true, false},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.segmentAndTail()
			segment := p.objectAt(0)
			c.change(p)
			r := p.upload()
			p.wantBatches(&r.Chain)
			if kept := p.objectAt(0) == segment; kept != c.keepsSegment || r.LogLostRecords != c.lostRecord {
				t.Errorf("the segment object was kept: %t; records were lost: %t", kept, r.LogLostRecords)
			}
		})
	}
}

func TestDivergedChainWithoutSegmentsIsReplaced(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.produce(3)
		p.backUp()
		p.electUncleanly(1)
		p.produce(3)
		p.wantLayout(p.backUp(), "[] [4]")
	})
}

// The checksum cannot be compared in these cases, and the epoch is enough.
func TestLastBatchIsComparedOnlyIfBothSidesHaveIt(t *testing.T) {
	for name, change := range map[string]func(*partition){
		"the chain has no checksum":     func(p *partition) { p.task.Previous.LastCRC = 0 },
		"this replica has compacted it": func(p *partition) { p.compact(11, 12, 12) },
		"the last leader had compacted": func(p *partition) {
			p.task.Previous.ReplacedBy = 12
			p.task.Previous.LastCRC++
		},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			before := p.segmentAndTail()
			p.electUncleanly(12)
			change(p)
			if r := p.upload(); r.LogLostRecords || r.Chain.Tail[0].Key != before.Tail[0].Key {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestIdlePartitionIsNotRead(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.segmentAndTail()
		p.beforeRead = func() error { return tier.ErrNewBarrier }
		if r := p.upload(); r.Commit != nil {
			t.Errorf("%+v", r)
		}
	})
}

func TestExpiredRecordsAreNotReportedAsLost(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.segmentAndTail()
		p.electUncleanly(5)
		p.produce(10)
		p.start = 12
		if r := p.upload(); r.LogLostRecords || r.Chain.Start != 12 || r.LocalStart != 12 {
			t.Errorf("%+v", r)
		}
	})
}

// Epochs prove nothing about a mirror's records, and a rewind is no loss.
func TestRewoundMirrorIsUploadedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPartition(t, true)
		p.segmentAndTail()
		p.electUncleanly(5)
		p.produce(7)
		clear(p.epochs)
		r := p.upload()
		p.wantBatches(&r.Chain)
		if r.LogLostRecords {
			t.Error("the rewind counts as a loss")
		}
	})
}

func TestMatchingLogWaitsForItsHighWatermark(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.segmentAndTail()
		p.unreplicated = 1
		if r := p.try(); !strings.Contains(r.Error, "below the end of the backup") {
			t.Errorf("%+v", r)
		}
	})
}

func TestDivergedTieredLogContinuesItsRow(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.segmentAndTail()
		p.start = 10
		p.task.Previous.ReplacedBy = 1 // without a row, this would begin a new chain
		p.electUncleanly(10)
		p.produce(3)
		if c := p.backUp(); c.Start != 0 {
			t.Errorf("%+v", c)
		}
	})
}

// A mirror's rewind lowers the row's end and keeps its manifest.
func TestRewoundRowCutsItsObjects(t *testing.T) {
	for end, want := range map[id.Offset]string{10: "[10] []", 13: "[10 13] []", 15: "[10 15] []", 17: "[10 17] []", 20: "[10 20] []"} {
		withPartition(t, want, func(t *testing.T, p *partition) {
			p.tiered = true
			p.rewind(end)
			before := p.objectAt(end - 1)
			p.wantLayout(p.backUp(), want)
			if isCut := end%segmentBatches != 0; (p.objectAt(end-1) != before) != isCut {
				t.Errorf("the last object was replaced: %t", !isCut)
			}
			blocks := p.blocks(&p.task.Previous)
			if last := blocks[len(blocks)-1]; last.Bytes == 0 || p.row().End != end || p.row().LastEpoch != p.epochs[end-1] {
				t.Errorf("the last block is %+v, and the row %+v", last, p.row())
			}
		})
	}
}

// rewind tiers 30 offsets in objects of two blocks, with an epoch each, and then lowers the row's end.
func (p *partition) rewind(end id.Offset) {
	for range 6 {
		p.produce(5)
		p.leaderEpoch++
	}
	p.uploader.SegmentBytes = 5*batchBytes + 50
	p.backUp()
	manifest := p.row().Manifest
	p.commit(&pb.TierCommit{PreviousManifest: manifest, Tier: &pb.Tier{End: int64(end), Manifest: manifest}})
	p.electUncleanly(end)
	p.start = end
}

func TestDraftOfAnotherLeaderIsDiscarded(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		c := p.segmentAndTail()
		p.task.Previous.Draft = &c
		p.task.Previous.End, p.task.Previous.Tail, p.task.Previous.LastCRC = 10, nil, 0
		p.electUncleanly(10)
		p.produce(2)
		p.backUp()
	})
}

func TestCutWaitsBrieflyForAPartitionThatIsNotReady(t *testing.T) {
	for readyAfter, want := range map[time.Duration]string{time.Second: "", time.Hour: tier.ErrNotReady.Error()} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.produce(1)
			began := time.Now()
			p.beforeCut = func() error {
				if time.Since(began) < readyAfter {
					return tier.ErrNotReady
				}
				return nil
			}
			if r := p.try(); r.Error != want || time.Since(began) > min(readyAfter, 3*time.Second)+100*time.Millisecond {
				t.Errorf("after %v: %+v", time.Since(began), r)
			}
		})
	}
}

func TestRecordsDeletedSinceTheBarrierNeedANewOne(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(5)
		p.start, p.unreplicated = 4, 2
		if r := p.try(); !strings.Contains(r.Error, "have since been deleted") {
			t.Errorf("%+v", r)
		}
		p.start = 3
		p.wantLayout(p.backUp(), "[] []")
	})
}

func TestUploadThatRetentionOvertakesIsRepeatedOnlyIfThatCanHelp(t *testing.T) {
	for name, c := range map[string]struct {
		overtake func(*partition)
		succeeds bool
	}{
		"the start has advanced": {func(p *partition) { p.start = 2 }, true},
		"the start is unchanged": {func(*partition) {}, false},
		"the time is up": {func(p *partition) {
			p.start = 2
			time.Sleep(budget)
		}, false},
		"the leader is deposed": {func(p *partition) {
			p.start = 2
			p.beforeCut = func() error { return tier.ErrNewBarrier }
		}, false},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.produce(4)
			p.beforeRead = func() error {
				p.beforeRead = nil
				c.overtake(p)
				return tier.ErrDeleted
			}
			if r := p.try(); (r.Error == "") != c.succeeds || (c.succeeds && r.Chain.End != 4) {
				t.Errorf("%+v", r)
			}
		})
	}
}
