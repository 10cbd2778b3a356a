package kafkalog

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/log"
)

func TestAlign(t *testing.T) {
	diverge := func(k *fakeBroker, batches int) {
		k.value = "diverged"
		k.produce(batches)
		k.value = ""
	}
	// The leader has offsets 0 to 599 in one segment. Each follower begins with a sealed segment of
	// offsets 0 to 99, and produce(n) adds 2n records. min and max bound the log end that Align
	// keeps.
	for _, c := range []struct {
		name     string
		follower func(*fakeBroker)
		min, max id.Offset
		exactV2  bool // leader epochs prove the rest
	}{
		{"equal", func(k *fakeBroker) { k.produce(250) }, 600, 600, true},
		{"expired earlier", func(k *fakeBroker) { k.produce(250); k.expire() }, 600, 600, true},
		{"behind", func(k *fakeBroker) { k.produce(240) }, 450, 580, true},
		{"longer", func(k *fakeBroker) { k.produce(270); k.roll(); k.produce(1) }, 600, 600, true},
		{"diverged tail", func(k *fakeBroker) { k.produce(230); diverge(k, 50); k.roll() }, 400, 560, false},
		{"diverged in another epoch", func(k *fakeBroker) { k.produce(247); k.header.LeaderEpoch++; diverge(k, 1) }, 450, 594, false},
		{"diverged in the middle", func(k *fakeBroker) { k.produce(110); diverge(k, 1); k.produce(139) }, 200, 320, false},
		{"lost records", func(k *fakeBroker) { k.end += 2; k.produce(249) }, 0, 0, true},
	} {
		for _, magic := range []int8{0, 2} {
			t.Run(fmt.Sprint(c.name, " v", magic), func(t *testing.T) {
				t.Parallel()
				leader, follower := newBroker(t, magic), newBroker(t, magic)
				leader.produce(300)
				follower.produce(50)
				follower.roll()
				c.follower(follower)
				defer unchanged(t, follower.dir())()
				authority, _ := leader.finish()
				own, _ := follower.finish()
				if own.Identical(authority) != (c.name == "equal") {
					t.Errorf("Identical is %v", own.Identical(authority))
				}
				for range 2 {
					results, err := Align(t.Context(), []Dir{follower.Dir}, map[id.TopicPartition]Summary{events: authority})
					check(t, err)
					kept := results[0].Kept
					if kept < c.min || kept > c.max || c.exactV2 && magic == 2 && kept != c.max || results[0].Complete != (kept == 600) {
						t.Fatalf("got %+v, want %d to %d", results[0], c.min, c.max)
					}
					sameRecords(t, readLog(t, openLog(t, follower.imported())), leader.records()[own.Start:kept])
				}
				follower.finish()
				sameRecords(t, readLog(t, openLog(t, follower.imported())), follower.records())
			})
		}
	}
}

func TestAlignKeepsIndependentlyCompactedReplicas(t *testing.T) {
	leader, follower := newBroker(t, 1), newBroker(t, 1)
	for i, k := range []*fakeBroker{leader, follower} {
		k.produce(20 + 20*i)
		k.roll()
		k.produce(180 - 20*i)
		k.compact(1, func(e entry) bool { return e.base%4 == 0 })
	}
	authority, _ := leader.finish()
	follower.finish()
	for _, summary := range []Summary{authority, {}} {
		results, err := Align(t.Context(), []Dir{follower.Dir}, map[id.TopicPartition]Summary{events: summary})
		if err != nil || results[0].Kept != summary.End {
			t.Errorf("got %+v, %v; want end offset %d", results, err, summary.End)
		}
	}
}

// A log of an old format that is compacted up to its end has neither leader epochs nor a range to compare.
func TestAlignFullyCompactedLogs(t *testing.T) {
	var authority Summary
	for i, c := range []struct {
		name, value string
		want        id.Offset
	}{{"leader", "", 40}, {"equal follower", "", 40}, {"diverged follower", "other", 0}} {
		k := newBroker(t, 0)
		k.value = c.value
		k.produce(20)
		k.roll()
		k.compact(1, func(e entry) bool { return e.base%4 == 0 })
		k.checkpoint(cleanerFile, k.end)
		if summary, _ := k.finish(); i == 0 {
			authority = summary
		}
		results, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: authority})
		if err != nil || results[0].Kept != c.want {
			t.Errorf("%s: got %+v, %v; want end offset %d", c.name, results, err, c.want)
		}
	}
}

func TestAlignReportsWhatAnEarlierCallHasLeft(t *testing.T) {
	k := twoSegments(t, 2, "a")
	own, _ := k.finish()
	for _, leader := range []Summary{{}, own} {
		results, err := Align(t.Context(), []Dir{k.Dir}, map[id.TopicPartition]Summary{events: leader})
		if err != nil || results[0].Kept != 0 || results[0].Complete {
			t.Errorf("got %+v, %v", results, err)
		}
	}
}

// Both logs are compacted up to their end, and in different ways, so their digests prove nothing.
func TestIdenticalCompactedReplicas(t *testing.T) {
	inEpoch := func(own, leader *Summary) {
		own.LastEpoch = 3
		leader.Epochs = []log.EpochStart{{Epoch: 3}}
	}
	for name, c := range map[string]struct {
		change    func(own, leader *Summary)
		identical bool
	}{
		"no leader epochs":      {func(_, _ *Summary) {}, false},
		"same last epoch":       {inEpoch, true},
		"leader has no records": {func(_, leader *Summary) { leader.Start = leader.End }, true},
		"starts later":          {func(own, leader *Summary) { inEpoch(own, leader); own.Start = 1 }, false},
		"never imported":        {func(own, leader *Summary) { inEpoch(own, leader); own.Suffixes = nil }, false},
	} {
		own := Summary{End: 10, CompactedTo: 10, LastEpoch: -1, Suffixes: []Suffix{{Offset: 10}}}
		leader := own
		leader.Digest++
		c.change(&own, &leader)
		if own.Identical(leader) != c.identical {
			t.Errorf("%s: Identical is not %v", name, c.identical)
		}
	}
}
