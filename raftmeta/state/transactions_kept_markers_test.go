package state

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Whenever a transaction ends relative to the deletion and the undelete, the topic gets its marker
// and the group its offset.
func TestUndeleteKeepsTheOutcomeOfTransactions(t *testing.T) {
	key := TopicIDPartition{Topic: id.TopicID(topicID(1)), Partition: 69}
	for endAt := range 3 {
		for _, c := range []struct {
			commit, superseded bool
			offset             id.Offset
		}{{true, false, 9}, {false, false, 7}, {true, true, 8}} {
			t.Run(fmt.Sprint(endAt, c), func(t *testing.T) {
				f := consumedTopic(t, newestLevel)
				p := f.start("p")
				f.ok(p.add(69))
				f.ok(p.stage("g", 69, 9))
				if c.superseded {
					f.ok(commit("g", "t", 69, 8))
				}
				for step, next := range []func(){func() { f.deleteWithDelay(1000) }, func() { f.ok(undelete(1, false)) }, func() {}} {
					if step == endAt {
						f.ok(p.end(c.commit, false))
					}
					next()
				}
				v := roundTrip(t, f.s).View()
				if o, _ := v.Offset("g", "t", 69); o.Offset != c.offset {
					t.Errorf("offset %d, want %d", o.Offset, c.offset)
				}
				row, _ := v.Transaction("p")
				kept := v.KeptMarkers(key)
				if afterUndelete := endAt == 2; row.MarkersMissing() != afterUndelete || (len(kept) == 0) != afterUndelete {
					t.Fatalf("the transaction is %s, with %d kept markers", row, len(kept))
				}
				for _, m := range kept {
					if m.Commit != c.commit || m.Producer.ID != p.pid || m.LeaderEpoch >= f.part("t", 69).LeaderEpoch {
						t.Errorf("%+v", m)
					}
				}
				if f.deleteWithDelay(0).s.keptMarkers.size() > 0 {
					t.Error("markers outlive a final deletion")
				}
			})
		}
	}
}

func TestNoMarkersAreKeptDuringAnUpgrade(t *testing.T) {
	f := consumedTopic(t, Release03Level)
	p := f.start("p")
	f.ok(p.add(69))
	f.ok(p.end(true, false))
	if f.deleteWithDelay(1000).s.keptMarkers.size() > 0 {
		t.Error("the state has a table that 0.3.0 cannot read")
	}
}
