package state

import (
	"fmt"
	"slices"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func init() {
	kinds["update_watched_topics"] = func(d drawer) *pb.Command {
		seen := &pb.WatchedTopic{Name: "copy", Ends: []int64{int64(d.n("end", 0, 9))}}
		return WatchCommand(&pb.UpdateWatchedTopics{Mirror: "m", Topics: []*pb.WatchedTopic{seen}})
	}
}

// forward turns forwarding on for mirror m.
func (f *fixture) forward(producerRange uint32) {
	old, _ := f.s.View().Mirror("m")
	m := *old
	m.Forward = true
	c := m.Put()
	c.GetPutMirror().ProducerRange = producerRange
	f.ok(c)
}

func TestWatchedOffsetsOnlyRise(t *testing.T) {
	f := newFixture(t)
	f.begin()
	f.beginMirror()
	promotion := promoted(topicID(200), 0)
	promotion.GetPromoteTopics().Topics[0].Watch = &pb.WatchedTopic{Name: "copy", Accounted: []int64{5}, Ends: []int64{5}}
	f.ok(promotion)
	for _, step := range []struct {
		update *pb.WatchedTopic
		remove []string
		want   string
	}{
		{update: &pb.WatchedTopic{Name: "copy", Ends: []int64{7, 1}}, want: "[5] [7 1]"},
		{update: &pb.WatchedTopic{Name: "copy", Accounted: []int64{7, 1}}, want: "[7 1] [7 1]"},
		{update: &pb.WatchedTopic{Name: "copy", Accounted: []int64{5}, Ends: []int64{6, 2}}, want: "[7 1] [7 2]"},
		{update: &pb.WatchedTopic{Name: "unwatched", Ends: []int64{9}}, want: "[7 1] [7 2]"},
		{update: &pb.WatchedTopic{Name: "copy", SourceTopicId: topicID(9), Ends: []int64{1}}, want: "[] [1]"},
		{update: &pb.WatchedTopic{Name: "unwatched"}, remove: []string{"copy"}},
	} {
		f.ok(WatchCommand(&pb.UpdateWatchedTopics{Mirror: "m", Topics: []*pb.WatchedTopic{step.update}, Remove: step.remove}))
		m, _ := f.s.View().Mirror("m")
		got := ""
		for _, w := range m.Watched.GetTopics() {
			got += fmt.Sprint(w.Accounted, w.Ends)
		}
		if got != step.want {
			t.Errorf("after %v: %q, want %q", step.update, got, step.want)
		}
	}
}

func TestForwardingMovesProducerIDsToOneRandomRange(t *testing.T) {
	foundedAt(t, CutoverLevel-1).want(pb.Code_LEVEL, (&Mirror{Name: "m", Forward: true}).Put())
	f := newFixture(t)
	f.begin()
	f.beginMirror()
	if f.s.View().OwnProducers().Contains(0) {
		t.Error("an ordinary producer ID counts as unique")
	}
	f.forward(7)
	f.forward(9)
	first := int64(numberedProducerRange(7))
	own := f.s.View().OwnProducers()
	if f.s.View().NextProducerID() != first || !own.Contains(first+5) || own.Contains(int64(numberedProducerRange(9))) {
		t.Errorf("the next producer ID is %d, and the range %d; want %d", f.s.View().NextProducerID(), own, first)
	}
	f.ok(promoted(topicID(200), 0))
	if topic, _ := f.s.View().Topic("copy"); topic.OwnProducers != own {
		t.Errorf("the promoted topic has the range %d", topic.OwnProducers)
	}
	f.s.RemoveMirrorCredentials()
	if m, _ := f.s.View().Mirror("m"); m.Forward {
		t.Error("a backup would forward")
	}
}

func TestLiftedLimitsAreRecordedFromTheirLevel(t *testing.T) {
	for level, want := range map[uint32][]string{CutoverLevel - 1: nil, CutoverLevel: {"retention.ms"}} {
		f := foundedAt(t, level)
		f.ok(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{
			DirectoryId: "lifted", Nonce: "n", WantedId: 77, MinLevel: 1, MaxLevel: level}}})
		f.ok(newMirror(false))
		f.ok(mirrored(mkTopic("copy", 200, []int32{77})))
		promotion := promoted(topicID(200), 0)
		promotion.GetPromoteTopics().Topics[0].Settings = []*pb.ConfigEntry{{Name: "retention.ms", Value: "-1"}}
		f.ok(promotion)
		if topic, _ := f.s.View().Topic("copy"); !slices.Equal(topic.LiftedLimits, want) {
			t.Errorf("level %d: %v, want %v", level, topic.LiftedLimits, want)
		}
	}
}
