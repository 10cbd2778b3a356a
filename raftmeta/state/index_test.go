package state

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Older builds scan where this one uses an index, so any difference would fork the state. Views are
// checked last, after later entries and rehearsals could have modified them.
func TestIndexesMatchScans(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		f.begin()
		f.beginMirror()
		f.beginTransaction()
		var views []*View
		for range 40 {
			c := drawer{rt, f.s.View()}.command()
			f.s.View().Topics(func(topic *Topic) bool {
				f.s.View().Rehearse().Do(0, &pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: topic.Name}}})
				return true
			})
			f.do(c)
			views = append(views, f.s.View())
		}
		for _, v := range append(views, roundTrip(t, f.s).View()) {
			checkIndexes(rt, v)
		}
	})
}

func checkIndexes(t *rapid.T, v *View) {
	v.Topics(func(topic *Topic) bool {
		_, want := v.groups.collect("")
		want = slices.DeleteFunc(want, func(g *Group) bool {
			offsets, _ := v.offsets.collect(keyNames(g.Name, topic.Name))
			shares, _ := v.shares.collect(shareTopicKey(g.Name, topic.ID))
			return len(offsets)+len(shares) == 0
		})
		if got := v.groupsOf(topic.Name, topic.ID); !slices.Equal(got, want) {
			t.Fatalf("groups of %s: %v, want %v", topic.Name, got, want)
		}
		return true
	})
	_, want := v.transactions.collect("")
	want = slices.DeleteFunc(want, func(t *Transaction) bool { return t.Phase != Ongoing && !t.MarkersMissing() })
	if got := v.unfinishedTransactions(); !slices.Equal(got, want) {
		t.Fatalf("unfinished transactions: %v, want %v", got, want)
	}
	for _, d := range v.DeletedTopics() {
		if v.Rehearse().s.deletedTopic(d.Topic.ID[:]) != d {
			t.Fatalf("deleted topic %s is not found by its ID", d.Topic.Name)
		}
	}
	count, ephemerals := 0, 0
	walk(v.offsets.rows, "", func(c *offsets) bool { count += len(c.rows); return true })
	v.Sessions(func(s *Session) bool { ephemerals += len(v.Ephemerals(s.ID)); return true })
	if v.offsets.counted != count || v.EphemeralCount() != ephemerals {
		t.Fatalf("%d offsets and %d ephemerals, want %d and %d", v.offsets.counted, v.EphemeralCount(), count, ephemerals)
	}
}
