package kafkameta

import (
	"testing"

	"github.com/barnabas-mq/barnabas/groupcoord/export"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const offsetsStatePath = "/kafka/brokers/topics/__consumer_offsets/partitions/0/state"

func TestGroupsComeFromTheirLastCoordinator(t *testing.T) {
	for name, c := range map[string]struct {
		state string
		want  id.Offset
	}{
		"leader":           {leaderState(0, 4, "0,1"), 17},
		"other leader":     {leaderState(1, 4, "0,1"), 99},
		"none: longer log": {leaderState(-1, 4, ""), 99},
	} {
		in := sourceInput(t, sourceTree(znodes{offsetsStatePath: c.state}))
		in.Coordinators = append(in.Coordinators, &CoordinatorState{Broker: 1, Ends: map[string]id.Offset{OffsetsTopic + "-0": 10},
			Groups: []Group{{Name: "live", Offsets: offsetAt(99, writtenMs)}}})
		equal(t, name, adopt(t, in).offset("live").Offset, c.want)
	}
}

func TestCoordinatorsLogIsRequiredOnlyIfItEverHadALeader(t *testing.T) {
	for state, required := range map[string]bool{leaderState(0, 4, "0,1"): true, "": false} {
		in := sourceInput(t, sourceTree(znodes{offsetsStatePath: state}))
		delete(in.Coordinators[0].Ends, OffsetsTopic+"-0")
		_, err := Build(in)
		equal(t, "refused with the state "+state, err != nil, required)
	}
}

func TestOffsetsOfImpossiblePartitionsAreLeftOut(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Coordinators[0].Groups = []Group{{Name: "g", Offsets: []Offset{{Topic: "a b"}, {Topic: "events", Partition: -1}}}}
	r, err := Build(in)
	check(t, err)
	r.View.Offsets("g", func(topic string, o *state.Offset) bool {
		t.Errorf("the group has an offset for partition %d of %q", o.Partition, topic)
		return true
	})
}

func TestOffsetInBothStoresKeepsItsMetadata(t *testing.T) {
	in := sourceInput(t, sourceTree(nil))
	in.Coordinators[0].Groups = []Group{{Name: "old", Offsets: offsetAt(23, writtenMs-1)}}
	equal(t, "metadata", adopt(t, in).offset("old").Metadata, "note")
}

func TestGroupInTwoPartitionsComesFromTheOneThatItHashesTo(t *testing.T) {
	home := export.PartitionOf("g", 2)
	groups := []Group{{Name: "g", Partition: 1 - home}, {Name: "g", Partition: home}}
	got := onePerName(groups, 2, func(g Group) (string, int32) { return g.Name, g.Partition })
	equal(t, "groups", got, []Group{{Name: "g", Partition: home}})
}
