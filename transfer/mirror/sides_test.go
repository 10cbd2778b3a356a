package mirror

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

func separateGroup(inZooKeeper, inKafka int64) *source.Group {
	at := func(offset int64) map[id.TopicPartition]source.Offset {
		return map[id.TopicPartition]source.Offset{{Topic: "t"}: {Offset: offset}}
	}
	return &source.Group{Separate: true, ZooKeeperSide: at(inZooKeeper), KafkaSide: at(inKafka), Offsets: at(max(inZooKeeper, inKafka))}
}

func (f *fixture) copyGroup(g *source.Group) {
	r := &round{Config: &f.Config, mirror: f.mirror(), problems: findings{}, notes: findings{}}
	groups := map[string]*source.Group{"g": g}
	r.separateSides(f.t.Context(), groups)
	r.storeOffsets(f.t.Context(), groups, []mirrorapi.Partition{f.progress})
	if len(r.problems) > 0 {
		f.t.Fatal(r.problems.lines())
	}
}

func (f *fixture) expectSides(inZooKeeper, inKafka id.Offset) {
	f.t.Helper()
	znode, hasZnode := f.View().ZooKeeperOffset("g", "t", 0)
	row, hasRow := f.View().Offset("g", "t", 0)
	if !hasZnode || !hasRow || znode.Offset != inZooKeeper || row.Offset != inKafka {
		f.t.Errorf("the sides are at %+v and %+v, want %d and %d", znode, row, inZooKeeper, inKafka)
	}
}

func TestFailoverRestoresEachSide(t *testing.T) {
	for name, tc := range map[string]struct {
		sides                []int // of the checkpoint, as indexes of offsetCommands
		inZooKeeper, inKafka id.Offset
	}{
		"both in the checkpoint":  {[]int{0, 1}, 2, 6},
		"the znode came later":    {[]int{0}, 0, 6},
		"Kafka's side came later": {[]int{1}, 2, 0},
	} {
		withMirror(t, name, func(f *fixture) {
			f.copyGroup(separateGroup(2, 6))
			checkpoint := checkpointOf("t")
			for _, i := range tc.sides {
				checkpoint.Groups = append(checkpoint.Groups, offsetCommands(f.View(), "m", "g", separateGroup(2, 6))[i])
			}
			f.do(setCheckpoint("m", checkpoint, false))
			f.copyGroup(separateGroup(4, 9))
			f.expectSides(4, 9)
			f.progress.RolledBack = true
			f.request(mirrorapi.Failover, mirrorapi.Request{}, "")
			f.expectSides(tc.inZooKeeper, tc.inKafka)
		})
	}
}

func TestActiveGroupKeepsItsSidesShared(t *testing.T) {
	withMirror(t, "active", func(f *fixture) {
		f.addMember("g")
		f.copyGroup(separateGroup(2, 6))
		if f.View().SidesSeparate("g") {
			f.t.Error("the group was changed while it had a member")
		}
	})
}

func TestSeparateGroupIsReportedWithTheCommandThatJoinsIt(t *testing.T) {
	withMirror(t, "separate", func(f *fixture) {
		f.copyGroup(separateGroup(2, 6))
		for g, want := range map[*source.Group]bool{separateGroup(2, 6): true, {}: false} {
			r := &round{Config: &f.Config, problems: findings{}, notes: findings{}}
			r.separateSides(f.t.Context(), map[string]*source.Group{"g": g})
			if got := strings.Contains(strings.Join(r.notes.lines(), ""), "barnabas group join-sides"); got != want {
				f.t.Errorf("separate at the source: %t; notes: %q", want, r.notes.lines())
			}
		}
	})
}

func TestPromotionNoticesEitherSideMove(t *testing.T) {
	before := separateGroup(2, 6)
	for now, want := range map[*source.Group]bool{separateGroup(2, 6): true, separateGroup(3, 6): false, separateGroup(2, 7): false} {
		if haveSameOffsets(before, now) != want || haveSameOffsets(nil, now) {
			t.Errorf("%+v: want the same offsets: %t", now, want)
		}
	}
}
