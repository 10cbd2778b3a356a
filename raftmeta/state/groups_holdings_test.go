package state

import (
	"fmt"
	"reflect"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group's description matches its owner znodes in every client library's naming scheme.
func TestClaimedMatchesOwnerZnodes(t *testing.T) {
	for name, spelt := range map[string]struct{ topic, partition, owner string }{
		"JVM":             {"t", "1", "a-1-0"},
		"pykafka":         {"b't'", "1-1", "a-1"},
		"by session only": {"t", "1", "other words"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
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

// A partition's owner can be found without the group's name, also after a restore.
func TestClaimedFrom(t *testing.T) {
	for dir, name := range map[string]string{"t": "1", "b't'": "1-1"} {
		f := newFixture(t)
		f.broker(1, "a")
		f.ok(mkTopic("t", 1, []int32{1}, []int32{1}))
		owner := f.consumers("g", "a", "b")["b"]
		claim := claimAs(owner, name, "b-0")
		claim.GetClaimOwner().Topic = dir
		f.ok(create("/consumers/g/owners/b't'", ""))
		f.ok(claim)
		for _, v := range []*View{f.s.View(), roundTrip(t, f.s).View()} {
			if !v.ClaimedFrom("10.0.0.1", "t", 1) || v.ClaimedFrom("10.0.0.0", "t", 1) || v.ClaimedFrom("10.0.0.1", "t", 0) || v.ClaimedFrom("10.0.0.1", "u", 1) {
				t.Errorf("claim %s/%s must match exactly its host, topic and partition", dir, name)
			}
		}
		owner.AttachEpoch = f.ok(&pb.Command{Body: &pb.Command_AttachSession{AttachSession: &pb.AttachSession{Session: owner.Session, Password: make([]byte, 16), Host: "10.0.0.10"}}}).Epoch
		if v := f.s.View(); v.ClaimedFrom("10.0.0.1", "t", 1) || !v.ClaimedFrom("10.0.0.10", "t", 1) {
			t.Errorf("claim %s/%s did not follow its session to another host", dir, name)
		}
		f.ok(expireSession(owner))
		if n := f.s.View().claims.size(); n > 0 {
			t.Errorf("%d claims outlast their session", n)
		}
	}
}

// A fetch with a rack ID calls ClaimedFrom for each partition. Here 2,000 groups own the partition,
// none from the fetching host.
func BenchmarkClaimedFrom(b *testing.B) {
	f := newFixture(b)
	f.broker(1, "a")
	f.ok(mkTopic("t", 1, []int32{1}))
	for n := range 2000 {
		group := fmt.Sprint("g", n)
		claim := claimAs(f.consumers(group, "a")["a"], "0", "a-0")
		claim.GetClaimOwner().Group = group
		f.ok(claim)
	}
	for v := f.s.View(); b.Loop(); {
		if v.ClaimedFrom("10.0.0.1", "t", 0) {
			b.Fatal("claimed")
		}
	}
}
