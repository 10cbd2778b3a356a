package mirror

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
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

func TestSecuredCopyHasZnodesOnlyForGroupsThatUseThem(t *testing.T) {
	secured := &statepb.Command{Version: state.CommandVersion, Body: &statepb.Command_RegisterBroker{RegisterBroker: &statepb.RegisterBroker{
		DirectoryId: "secured", Nonce: "a", WantedId: 9, MinLevel: 1, MaxLevel: state.MaxLevel, Secured: true}}}
	for name, c := range map[string]struct{ kafkaOnly, chosen, wantZnode bool }{
		"only Kafka": {kafkaOnly: true}, "ZooKeeper too": {wantZnode: true}, "the operator's choice": {true, true, true},
	} {
		withMirror(t, name, func(f *fixture) {
			if c.chosen {
				f.do(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: state.GroupConfigs, Name: "g",
					ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}}}}})
			}
			g := separateGroup(6, 6)
			g.Separate, g.KafkaOnly = false, c.kafkaOnly
			f.copyGroup(g)
			_, hasZnode := f.View().ZooKeeperOffset("g", "t", 0)
			_, hasOffset := f.View().Offset("g", "t", 0)
			r := &round{Config: &f.Config, problems: findings{}, notes: findings{}}
			r.separateSides(f.t.Context(), map[string]*source.Group{"g": g})
			if isNamed := len(r.notes) > 0; hasZnode != c.wantZnode || !hasOffset || isNamed == c.kafkaOnly {
				f.t.Errorf("znode: %t, offset: %t, notes: %q", hasZnode, hasOffset, r.notes.lines())
			}
		}, secured)
	}
}

func TestNonMemberWriteIsLimitedToTheCopy(t *testing.T) {
	withMirror(t, "limited", func(f *fixture) {
		g := separateGroup(900, 900)
		g.Separate, g.NonMemberWrites = false, map[id.TopicPartition]int64{{Topic: "t"}: 900}
		f.copyGroup(g)
		o, _ := f.View().Offset("g", "t", 0)
		if written, exists := o.NonMemberWrite(); !exists || int64(written) != f.progress.End {
			f.t.Errorf("non-members are limited to %d (%t), want %d", written, exists, f.progress.End)
		}
	})
}
