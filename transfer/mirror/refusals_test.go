package mirror

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

func checkpointOf(topic string) *pb.MirrorCheckpoint {
	return &pb.MirrorCheckpoint{Topics: []*pb.CheckpointTopic{{Name: topic, TopicId: copyID[:], Partitions: []*pb.CheckpointPartition{{End: 8}}}}}
}

func rewindCommand() *pb.Command {
	partitions := []*pb.TopicPartitions{{TopicId: copyID[:], Partitions: []int32{0}}}
	return &pb.Command{Body: &pb.Command_RequestRewind{RequestRewind: &pb.RequestRewind{Mirror: "m", Partitions: partitions}}}
}

func TestPromotionRefusals(t *testing.T) {
	advanceInQuietPeriod := func(offset *atomic.Int64) { time.AfterFunc(quietPeriod/2, func() { offset.Add(1) }) }
	for name, c := range map[string]struct {
		refusal string
		prepare func(*fixture)
	}{
		"quiet source": {"", func(*fixture) {}},
		"consumer":     {"still consuming", func(f *fixture) { advanceInQuietPeriod(&f.groupOffset) }},
		"first commit": {"still consuming", func(f *fixture) {
			f.groupOffset.Store(-1)
			advanceInQuietPeriod(&f.groupOffset)
		}},
		"producer":        {"still being written", func(f *fixture) { advanceInQuietPeriod(&f.sourceEnd) }},
		"denied group":    {"cannot read offsets", func(f *fixture) { f.groupError.Store(int64(kerr.GroupAuthorizationFailed.Code)) }},
		"partition fault": {"disk full", func(f *fixture) { f.progress.Reason = "disk full" }},
		"deleted records": {"the source has deleted", func(f *fixture) { f.progress.Retaining = true }},
		"pending rewind":  {"not been compared", func(f *fixture) { f.do(rewindCommand()) }},
		"paused":          {"is paused", func(f *fixture) { f.request(mirrorapi.Pause, mirrorapi.Request{}, "") }},
		"failing over":    {"has begun", func(f *fixture) { f.do(setCheckpoint("m", checkpointOf("t"), true)) }},
	} {
		withMirror(t, name, func(f *fixture) {
			f.startSource()
			c.prepare(f)
			f.request(mirrorapi.Promote, mirrorapi.Request{QuietMs: quietPeriod.Milliseconds()}, c.refusal)
			f.expectWritable(c.refusal == "")
		})
	}
	withMirror(t, "no quiet period", func(f *fixture) {
		f.startSource()
		f.request(mirrorapi.Promote, mirrorapi.Request{}, "the quiet period must be")
		f.expectWritable(false)
	})
	withMirror(t, "dry run", func(f *fixture) {
		f.startSource()
		f.request(mirrorapi.Promote, mirrorapi.Request{QuietMs: 1, DryRun: true}, "")
		f.expectWritable(false)
		_, stored := f.View().Offset("g", "t", 0)
		if stored {
			f.t.Error("the group's offset was stored")
		}
	})
}

func TestFailoverRefusals(t *testing.T) {
	for refusal, prepare := range map[string]func(*fixture){
		"no consistent state": func(f *fixture) { f.progress.Transactional = true },
		"that this cluster has acknowledged": func(f *fixture) {
			f.forward()
			f.do(setCheckpoint("m", checkpointOf("t"), false))
			f.progress.Transactional = true
		},
		"rollback has not finished":   func(f *fixture) { f.do(setCheckpoint("m", checkpointOf("t"), false)) },
		"failover of other has begun": func(f *fixture) { f.do(setCheckpoint("m", checkpointOf("other"), true)) },
	} {
		withMirror(t, refusal, func(f *fixture) {
			prepare(f)
			f.request(mirrorapi.Failover, mirrorapi.Request{}, refusal)
			f.expectWritable(false)
			f.request(mirrorapi.Failover, mirrorapi.Request{AsIs: true}, "")
			f.expectWritable(true)
		})
	}
}

func TestResyncRequiresAFault(t *testing.T) {
	withMirror(t, "diverged", func(f *fixture) {
		f.request(mirrorapi.Resume, mirrorapi.Request{Resync: true}, "nothing to resync")
		f.progress.State = faultDiverged
		f.request(mirrorapi.Resume, mirrorapi.Request{Resync: true, DryRun: true}, "")
		f.expectRewind(false)
		f.request(mirrorapi.Resume, mirrorapi.Request{Resync: true}, "")
		f.expectRewind(true)
	})
}

func TestAutomaticResyncRefusals(t *testing.T) {
	tp := id.TopicPartition{Topic: "t"}
	groupAt := func(offset int64) *source.Group {
		return &source.Group{KafkaSide: map[id.TopicPartition]source.Offset{tp: {Offset: offset}}}
	}
	for name, obstruct := range map[string]func(*fixture, *sample){
		"all consumed":     nil,
		"one group behind": func(_ *fixture, s *sample) { s.groups["slow"] = groupAt(19) },
		"one side behind":  func(_ *fixture, s *sample) { s.groups["slow"] = separateGroup(19, 20) },
		"no group":         func(_ *fixture, s *sample) { s.groups = nil },
		"unreadable group": func(_ *fixture, s *sample) { s.complete = false },
		"unknown start":    func(_ *fixture, s *sample) { s.starts = nil },
		"diverged":         func(f *fixture, _ *sample) { f.progress.State = faultDiverged },
		"recent resync": func(f *fixture, _ *sample) {
			f.do(rewindCommand())
			done := &pb.CompleteRewind{TopicId: copyID[:], LeaderEpoch: int32(f.partition().LeaderEpoch), ToOffset: 10}
			f.do(&pb.Command{Body: &pb.Command_CompleteRewind{CompleteRewind: done}})
		},
	} {
		withMirror(t, name, func(f *fixture) {
			f.progress.State = faultRetention
			s := &sample{starts: source.Watermarks{tp: 20}, complete: true, groups: map[string]*source.Group{"g": groupAt(20)}}
			if obstruct != nil {
				obstruct(f, s)
			}
			r := &round{Config: &f.Config, mirror: f.mirror(), problems: findings{}}
			r.skipConsumed(f.t.Context(), s, &copyState{f.View(), []mirrorapi.Partition{f.progress}})
			f.expectRewind(obstruct == nil)
		})
	}
}

// A failback truncates the local topic to what it shares with the source.
func TestFailbackRefusals(t *testing.T) {
	for refusal, prepare := range map[string]func(*state.Mirror, topicPlan){
		"":                  func(*state.Mirror, topicPlan) {},
		"belongs to mirror": func(_ *state.Mirror, p topicPlan) { p.local.Mirror = "other" },
		"a different topic": func(_ *state.Mirror, p topicPlan) { p.remote.ID = id.TopicID{2} },
		"use --failback":    func(m *state.Mirror, _ topicPlan) { m.Failback = false },
		"the older data":    func(_ *state.Mirror, p topicPlan) { p.remote.LeaderEpoch-- },
		"more partitions":   func(_ *state.Mirror, p topicPlan) { p.local.Partitions++ },
	} {
		withMirror(t, refusal, func(f *fixture) {
			all, err := newFilter(".*", "")
			if err != nil {
				f.t.Fatal(err)
			}
			m := &state.Mirror{Name: "back", Failback: true}
			p := topicPlan{name: "t", local: &state.Topic{ID: copyID, Partitions: 1},
				remote: &source.Topic{ID: copyID, Leaders: []int32{1}, LeaderEpoch: int32(f.partition().WritableEpoch)}}
			prepare(m, p)
			r := &round{mirror: m, topics: all, problems: findings{}}
			selected := r.selects(f.View(), p)
			problems := strings.Join(r.problems.lines(), "; ")
			if selected != (refusal == "") || !strings.Contains(problems, refusal) {
				f.t.Errorf("selected: %v, with the problems %q", selected, problems)
			}
		})
	}
}
