package state

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func newMirror(failback bool) *pb.Command {
	return (&Mirror{Name: "m", Servers: []string{"source:9092"}, Credentials: "hunter2", Failback: failback}).Put()
}

func mirrored(topic *pb.Command) *pb.Command {
	c := topic.GetCreateTopic()
	return &pb.Command{Body: &pb.Command_MirrorTopic{MirrorTopic: &pb.MirrorTopic{Mirror: "m", Topic: c, SourceTopicId: c.TopicId}}}
}

func promoted(topic []byte, sourceEpoch int32) *pb.Command {
	return &pb.Command{Body: &pb.Command_PromoteTopics{PromoteTopics: &pb.PromoteTopics{Mirror: "m", NextProducerId: 5000, Topics: []*pb.PromotedTopic{{TopicId: topic, SourceLeaderEpoch: sourceEpoch}}}}}
}

func mirroredOffset(group, topic string, offset int64) *pb.Command {
	return &pb.Command{Body: &pb.Command_MirrorOffsets{MirrorOffsets: &pb.MirrorOffsets{Mirror: "m", Group: group, Items: []*pb.OffsetItem{{Topic: topic, Offset: offset}}}}}
}

// beginMirror adds a topic that a failback has just taken over.
func (f *fixture) beginMirror() {
	f.ok(newMirror(true))
	f.ok(mkTopic("copy", 200, []int32{1, 2}))
	f.ok(mirrored(mkTopic("copy", 200)))
}

func init() {
	kinds["put_mirror"] = func(d drawer) *pb.Command {
		m := Mirror{Name: "other", Servers: []string{"a:1", "b:1"}, ZooKeeper: "z:1", SourceCluster: "c", Topics: "t", ExcludeTopics: "u",
			Groups: "g", ExcludeGroups: "h", ACLs: true, BytesPerSecond: 9, ReplicationFactor: 2, Paused: d.yes("paused")}
		return m.Put()
	}
	kinds["delete_mirror"] = func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_DeleteMirror{DeleteMirror: &pb.DeleteMirror{Name: []string{"other", "m"}[d.n("mirror", 0, 1)]}}}
	}
	kinds["mirror_topic"] = func(d drawer) *pb.Command {
		n := d.n("topic", 0, 2)
		return mirrored(mkTopic(fmt.Sprint("t", n), byte(100+n), []int32{1}))
	}
	kinds["promote_topics"] = func(d drawer) *pb.Command { return promoted(topicID(byte(100*d.n("topic", 1, 2))), d.n("epoch", 0, 9)) }
	kinds["raise_mirror_epochs"] = func(d drawer) *pb.Command {
		c := &pb.RaiseMirrorEpochs{NextProducerId: 70, CoordinatorEpoch: 3, Partitions: []*pb.MirrorEpoch{{TopicId: topicID(200), Partition: d.n("partition", 0, 1), LeaderEpoch: d.n("epoch", 0, 9)}}}
		return &pb.Command{Body: &pb.Command_RaiseMirrorEpochs{RaiseMirrorEpochs: c}}
	}
	kinds["request_rewind"] = func(drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_RequestRewind{RequestRewind: &pb.RequestRewind{Mirror: "m", Partitions: []*pb.TopicPartitions{{TopicId: topicID(200), Partitions: []int32{0, 1}}}}}}
	}
	kinds["complete_rewind"] = func(d drawer) *pb.Command {
		c := &pb.CompleteRewind{TopicId: topicID(byte(100 * d.n("topic", 1, 2))), LeaderEpoch: d.n("epoch", 1, 2), FromOffset: 1, ToOffset: 5, Records: 4, Broker: 1, File: "f"}
		return &pb.Command{Body: &pb.Command_CompleteRewind{CompleteRewind: c}}
	}
	kinds["mirror_offsets"] = func(d drawer) *pb.Command {
		c := mirroredOffset(d.name("g", 1), d.name("t", 2), int64(d.n("offset", 0, 9)))
		c.GetMirrorOffsets().Share = d.yes("share")
		return c
	}
	kinds["set_mirror_checkpoint"] = func(d drawer) *pb.Command { return checkpointOfCopy(200, d.yes("failover")) }
	kinds["track_mirror_acls"] = func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_TrackMirrorAcls{TrackMirrorAcls: &pb.TrackMirrorAcls{Mirror: "m", Add: []string{d.name("a", 2)}, Remove: []string{d.name("a", 2)}}}}
	}
}

func TestMirrorLifecycle(t *testing.T) {
	foundedAt(t, Release02Level-1).want(pb.Code_LEVEL, newMirror(false))
	f := newFixture(t)
	f.begin()
	f.ok(newMirror(false))
	f.want(pb.Code_STALE, newMirror(true))
	f.want(pb.Code_TOPIC_EXISTS, mirrored(mkTopic("t0", 100, []int32{1})))
	f.ok(mirrored(mkTopic("copy", 1, []int32{1})))
	grow := &pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{Name: "copy", From: 1, Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}}
	f.want(pb.Code_TOPIC_MIRRORED, grow)
	f.want(pb.Code_INVALID, promoted(topicID(1), math.MaxInt32))
	f.ok(promoted(topicID(1), 40))
	if p := f.part("copy", 0); p.LeaderEpoch != 1040 || p.WritableEpoch != 1040 || f.s.View().NextProducerID() != 5000 {
		t.Errorf("after the promotion: %+v, next producer id %d", p, f.s.View().NextProducerID())
	}
	f.ok(grow)
	f.want(pb.Code_INVALID, mirrored(mkTopic("copy", 1, []int32{1})))

	m, _ := roundTrip(t, f.s).View().Mirror("m")
	encoded, err := json.Marshal(m)
	if text := fmt.Sprintf("%v %#[1]v %s", m, encoded); err != nil || m.Credentials != "hunter2" || strings.Contains(text, "hunter2") {
		t.Errorf("the credentials are lost or revealed: %s, %v", text, err)
	}
}

func TestMirroredOffsetsYieldToLocalProgress(t *testing.T) {
	f := newFixture(t)
	f.begin()
	f.ok(newMirror(false))
	f.ok(mirrored(mkTopic("copy", 1, []int32{1})))
	member := f.sessionAt("h")
	f.ok(ephemeral(member.Session, member.AttachEpoch, "/consumers/g0/ids/g0_b"))
	f.want(pb.Code_NOT_EMPTY, mirroredOffset("g0", "copy", 1))
	check := func(when string, source int64, want id.Offset) {
		t.Helper()
		f.ok(mirroredOffset("g", "copy", source))
		if o, _ := f.s.View().Offset("g", "copy", 0); o.Offset != want {
			t.Errorf("%s: offset %d, want %d", when, o.Offset, want)
		}
	}
	check("first copy", 9, 9)
	check("reset at the source", 4, 4)
	f.ok(commit("g", "copy", 0, 6))
	check("recent local commit", 8, 6)
	f.s.meta.ClockMs += localCommitMs
	check("local group idle and ahead", 5, 6)
	check("local group idle and behind", 8, 8)
	f.ok(promoted(topicID(1), 0))
	check("promoted", 20, 8)
}

func checkpointOfCopy(topic byte, failover bool) *pb.Command {
	c := &pb.MirrorCheckpoint{Topics: []*pb.CheckpointTopic{{Name: "copy", TopicId: topicID(topic), Partitions: []*pb.CheckpointPartition{{End: 7}}}}}
	return &pb.Command{Body: &pb.Command_SetMirrorCheckpoint{SetMirrorCheckpoint: &pb.SetMirrorCheckpoint{Mirror: "m", Checkpoint: c, Failover: failover}}}
}

func TestFailoverFreezesMirroredOffsets(t *testing.T) {
	f := newFixture(t)
	f.begin()
	f.ok(newMirror(false))
	f.ok(mirrored(mkTopic("copy", 1, []int32{1})))
	f.ok(checkpointOfCopy(1, true))
	f.s = roundTrip(t, f.s)
	f.want(pb.Code_STALE, checkpointOfCopy(1, false))
	restored := mirroredOffset("g", "copy", 3)
	restored.GetMirrorOffsets().Failover = true
	f.ok(restored)
	f.ok(mirroredOffset("g", "copy", 9))
	if o, _ := f.s.View().Offset("g", "copy", 0); o.Offset != 3 {
		t.Errorf("offset %d, want 3", o.Offset)
	}
	f.ok(promoted(topicID(1), 0))
	f.ok(checkpointOfCopy(1, false))
}
