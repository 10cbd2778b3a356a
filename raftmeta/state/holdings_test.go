package state

import (
	"reflect"
	"testing"
)

// However a library spells topic, partition and owner: a group is described as its partitions are held.
func TestClaimedIsWhatIsHeld(t *testing.T) {
	for name, spelt := range map[string]struct{ topic, partition, owner string }{
		"JVM":             {"t", "1", "a-1-0"},
		"pykafka":         {"b't'", "1-1", "a-1"},
		"by session only": {"t", "1", "other words"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFold(t)
			f.broker(1, "a")
			f.ok(mkTopic("t", 1, []int32{1}, []int32{1}))
			claim := claimAs(f.consumers("g", "a", "a-1")["a-1"], spelt.partition, spelt.owner)
			claim.GetClaimOwner().Topic = spelt.topic
			f.ok(create("/consumers/g/owners/b't'", ""))
			f.ok(claim)
			v := f.s.View()
			if got := v.Holding("g", "t", 1).Consumer; got != "a-1" {
				t.Errorf("held by %q", got)
			}
			if got := v.Claimed("g"); !reflect.DeepEqual(got, map[string]map[string][]int32{"a-1": {"t": {1}}}) {
				t.Errorf("described as %v", got)
			}
		})
	}
}
