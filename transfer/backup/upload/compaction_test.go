package upload_test

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestChainContinuesUnlessItMissedATombstone(t *testing.T) {
	for deletesFrom, continues := range map[id.Offset]bool{10: true, 11: false} {
		withPartition(t, "", func(t *testing.T, p *partition) {
			p.produce(10)
			p.backUp()
			segment := p.objectAt(0)
			p.produce(10)
			p.deletesFrom = deletesFrom
			if p.backUp(); (p.objectAt(0) == segment) != continues {
				t.Errorf("tombstones are missing below %d; the chain continues: %t", deletesFrom, !continues)
			}
		})
	}
}

func TestTombstoneThatIsRemovedDuringTheUploadIsNotMissed(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(10)
		before := p.backUp()
		p.produce(10)
		p.beforeRead = func() error {
			p.deletesFrom = 15
			return nil
		}
		if c := p.try().Chain; !c.Partial || c.Manifest != before.Manifest {
			t.Errorf("%+v", c)
		}
		segment := p.objectAt(0)
		if p.backUp(); p.objectAt(0) == segment {
			t.Error("the chain continues")
		}
	})
}

// A restore would lack, or abort, the record for which another was removed.
func TestChainIsNotExtendedWhileAReplacementIsOutsideTheCut(t *testing.T) {
	for name, outside := range map[string]func(*partition) *id.Offset{
		"unstable":     func(p *partition) *id.Offset { return &p.unstable },
		"unreplicated": func(p *partition) *id.Offset { return &p.unreplicated },
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.produce(10)
			p.backUp()
			p.produce(10)
			p.compact(11, 12, 20)
			*outside(p) = 1
			c := p.try().Chain
			if c.End != 10 || !c.Partial || c.Draft == nil {
				t.Fatalf("%+v", c)
			}
			drafted := p.blocks(c.Draft)[1].Key
			*outside(p) = 0
			if c := p.backUp(); c.Draft != nil || p.objectAt(10) != drafted {
				t.Errorf("the draft was not used: %+v", c)
			}
		})
	}
}

// A mirror copies its source's bound, which may lie beyond its own log.
func TestReplacementBeyondTheLogDoesNotBlockTheBackup(t *testing.T) {
	withPartition(t, "", func(_ *testing.T, p *partition) {
		p.produce(10)
		p.replacedBy = 11
		p.backUp()
	})
}

func TestDraftCatchesUpOverSeveralRounds(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(20)
		before := p.backUp()
		p.produce(10)
		p.deletesFrom = 25
		p.slowReads(budget)
		for _, drafted := range []id.Offset{10, 20} {
			c := p.try().Chain
			if drafted < before.End && (c.Manifest != before.Manifest || c.Draft == nil || c.Draft.End != drafted) {
				t.Fatalf("want a draft up to %d: %+v", drafted, c)
			}
			if drafted == before.End && (c.Manifest == before.Manifest || c.Draft != nil) {
				t.Fatalf("a draft that has caught up was not used: %+v", c)
			}
		}
		p.backUp()
	})
}

func TestCompactedChainIsRenewedWhenItIsLargeOrOld(t *testing.T) {
	for _, c := range []struct {
		name    string
		removed id.Offset // of 50 offsets
		age     time.Duration
		renewed bool
	}{
		{"twice the log and one object", 30, 0, false},
		{"larger", 31, 0, true},
		{"within the retention", 1, 48*time.Hour - time.Millisecond, false},
		{"older", 1, 48 * time.Hour, true},
		{"older, but never compacted", 0, 48 * time.Hour, false},
	} {
		withPartition(t, c.name, func(t *testing.T, p *partition) {
			p.produce(50)
			before := p.backUp()
			if c.removed > 0 {
				p.compact(0, c.removed, 50)
			}
			time.Sleep(c.age)
			after := p.upload().Chain
			if renewed := after.Manifest != before.Manifest; renewed != c.renewed {
				t.Fatalf("renewed: %t", renewed)
			}
			if c.renewed {
				p.wantBatches(&after)
			}
		})
	}
}

// Renewal is never urgent, so it begins no object after a quarter of the round.
func TestRenewalLeavesThePointComplete(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(50)
		before := p.backUp()
		p.compact(0, 1, 50)
		time.Sleep(48 * time.Hour)
		p.slowReads(budget / 4)
		for rounds := 1; ; rounds++ {
			began := time.Now()
			c := p.upload().Chain
			if time.Since(began) > budget/2 || rounds > 6 {
				t.Fatalf("round %d took %v", rounds, time.Since(began))
			}
			if c.Manifest != before.Manifest {
				p.wantBatches(&c)
				return
			}
		}
	})
}

func TestTailThatCannotBeReadAgainIsKeptUntilItIsDueForSealing(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(2)
		first := p.backUp().Tail[0]
		p.batches[1], p.deletesFrom = nil, 2
		p.produce(1)
		p.wantLayout(p.upload().Chain, "[] [2 3]")
		time.Sleep(time.Hour)
		if c := p.upload().Chain; c.Tail[0] != first {
			t.Errorf("a block with a tombstone was replaced: %+v", c)
		}
		p.produce(7)
		p.wantLayout(p.backUp(), "[10] []")
	})
}

func TestTieringDoesNotAdoptRecordsThatCompactionHasRemoved(t *testing.T) {
	for name, prepare := range map[string]func(*partition){
		"compacted after the upload": func(p *partition) {
			p.backUp()
			p.compact(0, 1, 10)
		},
		"compacted on another replica": func(p *partition) {
			p.cleaned = 10
			p.backUp()
			p.compact(0, 1, 10)
		},
		"compacted while tiering was off": func(p *partition) {
			p.tiered = true
			p.backUp()
			p.loseRow()
			p.compact(0, 1, 10)
		},
	} {
		withPartition(t, name, func(t *testing.T, p *partition) {
			p.produce(10)
			prepare(p)
			p.tiered = true
			c := p.backUp()
			if p.row().Manifest != c.Manifest.Key {
				t.Errorf("chain %+v, row %+v", c, p.row())
			}
			if again := p.backUp(); again.Manifest != c.Manifest {
				t.Error("the new chain was replaced too")
			}
		})
	}
}

func TestChainWithRemovedRecordsIsNoRowWhileItsDraftIsUnfinished(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.produce(30)
		p.backUp()
		p.compact(0, 1, 30)
		p.tiered = true
		p.slowReads(budget)
		if r := p.upload(); r.Commit != nil || r.Chain.Tiered || r.Chain.Draft == nil {
			t.Errorf("%+v", r)
		}
	})
}

// A new chain would lack the evicted records.
func TestEarlierCompactionNeverRenewsAChainWithEvictedRecords(t *testing.T) {
	withPartition(t, "", func(t *testing.T, p *partition) {
		p.tiered = true
		p.produce(10)
		p.backUp()
		segment := p.objectAt(0)
		p.produce(10)
		p.start, p.deletesFrom = 10, 15
		time.Sleep(48 * time.Hour)
		if c := p.backUp(); c.Start != 0 || p.objectAt(0) != segment {
			t.Errorf("%+v", c)
		}
	})
}
