package lagwatch

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func commitOf(group string, offset int64) *pb.Command {
	return &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: group, Generation: -1, By: "app@h",
		Items: []*pb.OffsetItem{{Topic: "t", Offset: offset}}}}}
}

// The group g has a member, and the group job has none. Both repeat their commit in every sample, and advance it
// once a minute.
func TestHistoryHasAdvancesAndIsBounded(t *testing.T) {
	s, apply := twoGroups(t)
	var d detector
	var now time.Duration
	check := func(date time.Time, leads bool) {
		now += sampleInterval
		log := logRange{lastStable: id.Offset(now / time.Second), highWatermark: id.Offset(now / time.Second)}
		d.check(scene{Now: now, Date: date, View: s.View(), Log: func(id.TopicPartition) (logRange, bool) { return log, leads }, MovesElsewhere: noMoves}.sample())
	}
	historyOf := func(group string) *lag.History {
		side := sidesOf(s.View(), group, time.Now())[0]
		return d.history(&side, side.Sample.Partitions[0], now)
	}
	var committed time.Time
	for now < 20*time.Minute+10*time.Second {
		for _, group := range []string{"g", "job"} {
			apply(commitOf(group, int64((now + sampleInterval).Truncate(time.Minute).Seconds())))
		}
		o, _ := s.View().Offset("g", "t", 0)
		committed = time.UnixMilli(o.Mtime)
		check(committed.Add(time.Second), true)
	}
	for _, group := range []string{"g", "job"} {
		h := historyOf(group)
		if len(h.Ends) != lag.MaxEnds || len(h.Commits) != lag.MaxCommits || h.OwnedFor < 19*time.Minute {
			t.Fatalf("%s: %+v", group, h)
		}
		if got := [2]lag.Mark(h.Commits[lag.MaxCommits-2:]); got != [2]lag.Mark{{AgoMs: 71_000, Offset: 1140}, {AgoMs: 11_000, Offset: 1200}} {
			t.Errorf("%s: the last commits are %v", group, got)
		}
	}

	apply(commitOf("g", 7))
	check(committed, true)
	if h := historyOf("g"); len(h.Commits) != 1 || h.OwnedFor != 0 {
		t.Errorf("after a reset: %+v", h)
	}

	for end := now + forgetAfter + time.Minute; now < end; {
		check(committed.Add(time.Hour), true)
	}
	if p := d.positions[groupPartition{"job", id.TopicPartition{Topic: "t"}}]; p != nil {
		t.Errorf("a job that has stopped is still recorded: %+v", p)
	}
	for _, stall := range d.found() {
		if stall.Group == "job" {
			t.Errorf("a group without members is reported: %+v", stall)
		}
	}

	check(committed, false)
	if h := historyOf("g"); h != nil {
		t.Errorf("a former leader reports %+v", h)
	}
}

func TestUnchangedOffsetsAreNotRecordedAgain(t *testing.T) {
	s, apply := twoGroups(t)
	apply(commitOf("job", 1))
	o, _ := s.View().Offset("job", "t", 0)
	run := func(from time.Duration) *position {
		var d detector
		for now := from; now <= 5*time.Minute; now += sampleInterval {
			d.check(scene{Now: now, Date: time.UnixMilli(o.Mtime).Add(now), View: s.View(), MovesElsewhere: noMoves,
				Log: func(id.TopicPartition) (logRange, bool) { return logRange{}, true }}.sample())
		}
		return d.positions[groupPartition{"job", id.TopicPartition{Topic: "t"}}]
	}
	if p := run(sampleInterval); p == nil || p.sampledAt > searchInterval {
		t.Errorf("a commit during the samples: %+v", p)
	}
	if p := run(time.Minute); p != nil {
		t.Errorf("a commit before the first sample: %+v", p)
	}
}

func TestFetchesOfAGroupWithoutMembersAreThoseOfItsCommitter(t *testing.T) {
	s, apply := twoGroups(t)
	apply(commitOf("job", 1))
	fetches := []lag.Fetch{{ClientID: "app", Host: "h"}, {ClientID: "app", Host: "elsewhere"}, {ClientID: "tool", Host: "h"}}
	own := sidesOf(s.View(), "job", time.Now())[0].ownFetches(id.TopicPartition{Topic: "t"}, fetches)
	if len(own) != 1 || own[0] != fetches[0] {
		t.Error(own)
	}
}
