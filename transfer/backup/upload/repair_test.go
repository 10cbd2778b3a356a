package upload_test

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

func TestRepairReplacesOnlyTheLostObjects(t *testing.T) {
	for name, c := range map[string]struct{ lost, kept id.Offset }{"segment": {0, 10}, "pack": {20, 10}} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.produce(20)
			p.backUp()
			p.produce(2)
			p.backUp()
			kept := p.objectAt(c.kept)
			p.lose(p.objectAt(c.lost))
			p.backUp()
			if p.objectAt(c.kept) != kept {
				t.Error("an intact object was uploaded again")
			}
		})
	}
}

func TestLostPackOfAChainWithoutSegmentsIsReplaced(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.produce(2)
		p.backUp()
		p.lose(p.objectAt(0))
		p.backUp()
	})
}

// The log may lack tombstones that the rest of the chain needs.
func TestRepairOfACompactedLogBeginsANewChain(t *testing.T) {
	for name, compact := range map[string]func(*partition){
		"before the repair": func(p *partition) { p.compact(3, 5, 20) },
		"records during the repair": func(p *partition) {
			p.beforeRead = func() error { p.compact(3, 5, 20); return nil }
		},
		"tombstones during the repair": func(p *partition) {
			p.beforeRead = func() error { p.batches[3], p.deletesFrom = nil, 5; return nil }
		},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.produce(20)
			p.backUp()
			intact := p.objectAt(0)
			p.lose(p.objectAt(10))
			compact(p)
			if r := p.try(); r.Error != "" {
				t.Fatal(r.Error)
			}
			if c := p.backUp(); p.objectAt(0) == intact {
				t.Errorf("%+v", c)
			}
		})
	}
}

// Tiered topics are not compacted, so the log's bounds are from before.
func TestRepairOfAFormerlyCompactedLogKeepsEvictedRecords(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.produce(20)
		p.replacedBy = 1
		p.backUp()
		p.start = 10
		p.lose(p.objectAt(10))
		if c := p.backUp(); c.Start != 0 || p.row().Manifest != c.Manifest.Key {
			t.Errorf("chain %+v, row %+v", c, p.row())
		}
	})
}

// An operator may put the object back.
func TestRepairKeepsTheReferencesToEvictedBlocks(t *testing.T) {
	for start, firstUploaded := range map[id.Offset]id.Offset{10: 10, 12: 15, 15: 15, 17: 20} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.tiered = true
			p.uploader.SegmentBytes = 5*batchBytes + 50 // two blocks
			p.produce(20)
			before := p.backUp()
			p.start = start
			lost := p.objectAt(10)
			p.task.Lost = []string{lost}
			after := p.backUp()
			for _, b := range p.blocks(&after)[2:] {
				if (b.Key == lost) != (b.Base < firstUploaded) {
					t.Errorf("local start %d: the block at %d is in %s, and %s is lost", start, b.Base, b.Key, lost)
				}
			}
			if unchanged := firstUploaded == 20; (after.Manifest == before.Manifest) != unchanged {
				t.Errorf("local start %d: the manifest was replaced: %t", start, unchanged)
			}
		})
	}
}

func TestRepairThatRunsOutOfTimeContinuesInTheNextRound(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(20)
		p.backUp()
		lost := []string{p.objectAt(0), p.objectAt(10)}
		p.lose(lost...)
		p.slowReads(budget)
		p.upload()
		if p.objectAt(0) == lost[0] || p.objectAt(10) != lost[1] {
			t.Error("the round did not repair exactly one object")
		}
		p.task.Lost = lost[1:]
		p.backUp()
	})
}

func TestRepairReplacesSeveralObjectsInOneRound(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.produce(20)
		p.backUp()
		p.lose(p.objectAt(0), p.objectAt(10))
		p.backUp()
	})
}

func TestRenewalUploadsEverythingThatIsLocal(t *testing.T) {
	for start, keepsRow := range map[id.Offset]bool{0: false, 10: true} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.tiered = true
			before := p.segmentAndTail()
			segment := p.objectAt(0)
			p.start = start
			p.task.Renew = true
			after := p.backUp()
			if (p.objectAt(0) == segment) != keepsRow || after.Start != 0 || p.objectAt(10) == before.Tail[0].Key {
				t.Errorf("local start %d: %+v", start, after)
			}
		})
	}
}

// withLostManifest tiers 30 offsets, evicts 10 and loses the manifest. The fallback ends at offset 20.
func (p *partition) withLostManifest() {
	p.tiered = true
	p.produce(20)
	fallback := p.backUp().Manifest
	p.produce(10)
	p.lose(p.backUp().Manifest.Key)
	p.task.Fallback = fallback
	p.start = 10
}

func TestEarlierManifestReplacesALostOneOnlyIfNothingIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*partition)
		replaces bool
	}{
		"it has more than the evicted records": {func(*partition) {}, true},
		"it has exactly the evicted records":   {func(p *partition) { p.start = 20 }, true},
		"there is none":                        {func(p *partition) { p.task.Fallback.Key = "" }, false},
		"it lacks the last evicted record":     {func(p *partition) { p.start = 21 }, false},
		"it lacks the first evicted record":    {func(p *partition) { p.task.Fallback.Base = 1 }, false},
		"its last record has another epoch":    {func(p *partition) { p.task.Fallback.LastEpoch = 7 }, false},
		"it ends with the row":                 {func(p *partition) { p.lowerRow(20) }, true},
		"it has records that were rewound":     {func(p *partition) { p.lowerRow(15) }, false},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.withLostManifest()
			c.change(p)
			if c.replaces {
				if chain := p.backUp(); chain.Start != 0 || p.row().Manifest != chain.Manifest.Key {
					t.Errorf("chain %+v, row %+v", chain, p.row())
				}
			} else if r := p.try(); !strings.Contains(r.Error, "to give up the remote records") {
				t.Errorf("%+v", r)
			}
		})
	}
}

func (p *partition) lowerRow(end id.Offset) {
	manifest := p.row().Manifest
	p.commit(&pb.TierCommit{PreviousManifest: manifest, Tier: &pb.Tier{End: int64(end), Manifest: manifest}})
}

func TestLostManifestOfLocalRecordsNeedsNoFallback(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(10)
		fallback := p.backUp().Manifest
		old := p.objectAt(0)
		p.produce(10)
		p.lose(p.backUp().Manifest.Key)
		p.task.Fallback = fallback
		if p.backUp(); p.objectAt(0) == old {
			t.Error("the chain depends on objects that no check has seen")
		}
	})
}

// loseRow replaces the metadata with one from before the first upload, as a recovery may.
func (p *partition) loseRow() {
	p.metadata = newPartition(p.t, false).metadata
	p.uploader.View = p.metadata.View
}

func TestRowIsRebuiltOnlyAfterARecoveryThatLostEvictedRecords(t *testing.T) {
	const leap = 1 << 20 // of the leader epochs in a recovery
	for name, c := range map[string]struct {
		change  func(*partition)
		rebuilt bool
	}{
		"some records are evicted":  {func(*partition) {}, true},
		"all records are evicted":   {func(p *partition) { p.start = 20 }, true},
		"no record is evicted":      {func(p *partition) { p.start = 0 }, false},
		"later records are deleted": {func(p *partition) { p.start = 21 }, false},
		"an ordinary election":      {func(p *partition) { p.leaderEpoch = 1 }, false},
		"a restored chain":          {func(p *partition) { p.task.Previous.LeaderEpoch = -1 }, false},
		"the chain was not tiered":  {func(p *partition) { p.task.Previous.Tiered = false }, false},
		"a round has found the loss": {func(p *partition) {
			p.task.Previous.LeaderEpoch, p.task.Previous.RowLostAt = leap, 10
		}, true},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.tiered = true
			p.produce(20)
			p.backUp()
			p.produce(2)
			p.loseRow()
			p.tiered, p.leaderEpoch, p.start = false, leap, 10
			c.change(p)
			r := p.upload()
			p.wantBatches(&r.Chain)
			wantStart, wantLostAt := p.start, id.Offset(0)
			if c.rebuilt {
				wantStart, wantLostAt = 0, p.start
			}
			if r.Commit.GetRecovered() != c.rebuilt || r.Chain.Start != wantStart || r.Chain.RowLostAt != wantLostAt {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestRowThatARecoveryShortenedCatchesUpWithoutTiering(t *testing.T) {
	for start, catchesUp := range map[id.Offset]bool{10: false, 11: true} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.tiered = true
			p.produce(20)
			p.backUp()
			p.commit(&pb.TierCommit{PreviousManifest: p.row().Manifest, Tier: &pb.Tier{End: 10, Manifest: "objects/earlier"}})
			p.tiered, p.start = false, start
			if p.backUp(); (p.row().End == 20) != catchesUp {
				t.Errorf("local start %d: the row is %+v", start, p.row())
			}
		})
	}
}

func TestChainThatIsBehindTheRowContinuesTheRow(t *testing.T) {
	for name, previous := range map[string]func(earlier format.Chain) format.Chain{
		"no chain":         func(format.Chain) format.Chain { return format.Chain{} },
		"an earlier chain": func(earlier format.Chain) format.Chain { return earlier },
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.tiered = true
			p.produce(10)
			earlier := p.backUp()
			p.produce(10)
			row := p.backUp().Manifest
			p.start = 20
			p.task.Previous = previous(earlier)
			if c := p.backUp(); c.Manifest != row {
				t.Errorf("%+v", c)
			}
		})
	}
}

func TestMirrorUsesNoEarlierManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newPartition(t, false)
		source.withLostManifest()
		mirror := newPartition(t, true)
		mirror.commit(&pb.TierCommit{Recovered: true, Tier: &pb.Tier{End: 30, Manifest: source.row().Manifest}})
		source.uploader.View = mirror.metadata.View
		if r := source.try(); !strings.Contains(r.Error, "to give up the remote records") {
			t.Errorf("%+v", r)
		}
	})
}

// A round commits the tier row before it writes the point, so the row may have a repair that the chain lacks.
// After a metadata recovery, it is the row that may lack one. The local records may be evicted by then.
func TestRepairThatOnlyTheRowOrTheChainHasIsKept(t *testing.T) {
	for name, lose := range map[string]func(*partition){
		"segment": func(p *partition) {
			p.tiered = true
			p.produce(30)
			p.backUp()
			p.lose(p.objectAt(10))
		},
		"manifest": (*partition).withLostManifest,
	} {
		for side, undo := range map[string]func(p *partition, before format.Chain){
			"row": func(p *partition, before format.Chain) { p.task.Previous = before },
			"chain": func(p *partition, before format.Chain) {
				p.commit(&pb.TierCommit{PreviousManifest: p.row().Manifest, Tier: &pb.Tier{End: 30, Manifest: before.Manifest.Key}})
			},
		} {
			withPartition(t, name+" in the "+side, func(t *testing.T, p *partition) {
				lose(p)
				before := p.task
				repaired := p.backUp().Manifest
				undo(p, before.Previous)
				p.task.Lost = before.Lost
				p.start = 30
				p.upload()
				if chain := p.task.Previous.Manifest; chain != repaired || p.row().Manifest != repaired.Key {
					t.Errorf("the chain has %s and the row %s, want %s", chain.Key, p.row().Manifest, repaired.Key)
				}
			})
		}
	}
}
