package state

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func (f *fixture) wantNonMembersAt(want id.Offset) {
	f.t.Helper()
	o, exists := roundTrip(f.t, f.s).View().ZooKeeperOffset("g", "t", 0)
	if !exists || o.ForNonMembers().Offset != want {
		f.t.Errorf("non-members read %+v, want %d", o, want)
	}
}

func raiseTo(level uint32, secured bool) *pb.Command {
	return &pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: level, Secured: secured}}}
}

func TestNonMembersReadTheirOwnWrites(t *testing.T) {
	// w is a non-member's znode write of 5, n one of -1, v its OffsetCommit v0 of 5, and m a member's write of 5.
	// k is a Kafka commit of 10, r one of 2, and d a deletion through the Kafka API. l loses the records from 3 on.
	// The level is raised at ^, or else before the history.
	for history, want := range map[string]id.Offset{
		"^k": 10, "^kwkk": 5, "^kvk": 5, "^kwkmk": 10, "^kmk": 10, "^kwr": 2, "^kwrk": 5, "^knk": 10,
		"^kwkd": 5, "^kwkdk": 5, "^kwkdvk": 5, "^kwkdmk": 10, "^kwklk": 3,
		"kwk": 10, "kw^k": 5, "kwk^k": 10, "kwk^wk": 5, "kwdk": 10, "kwl^k": 10, "kwk^lk": 10,
	} {
		t.Run(history, func(t *testing.T) {
			f := foundedAt(t, KeptOutsideWritesLevel-1)
			f.broker(1, "a")
			f.ok(mkTopic("t", 1, []int32{1}))
			f.consumers("g")
			for _, step := range history {
				switch step {
				case '^':
					f.ok(raiseTo(KeptOutsideWritesLevel, false))
				case 'w':
					f.ok(set(offsetZnode, "5", -1))
				case 'n':
					f.ok(set(offsetZnode, "-1", -1))
				case 'v':
					f.ok(commitV0(5))
				case 'm':
					write := set(offsetZnode, "5", -1)
					write.Origin = f.registerAt("h", "a", string(jvm("t")))
					f.ok(write)
					f.ok(del("/consumers/g/ids/a", -1))
				case 'k':
					f.ok(commit("g", "t", 0, 10))
				case 'r':
					f.ok(commit("g", "t", 0, 2))
				case 'd':
					f.ok(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g", Items: []*pb.OffsetItem{{Topic: "t"}}}}})
				case 'l':
					lower := &pb.LowerOffsets{TopicId: topicID(1), LeaderEpoch: int32(f.part("t", 0).LeaderEpoch), LogEnd: 3}
					f.ok(&pb.Command{Body: &pb.Command_LowerOffsets{LowerOffsets: lower}})
				}
			}
			f.wantNonMembersAt(want)
		})
	}
}

func TestJoiningKeepsTheProgressOfAJob(t *testing.T) {
	for hadConsumers, want := range map[bool]id.Offset{false: 50, true: 200} {
		f := separateFixture(t, 50, 50)
		if hadConsumers {
			f.ok(create("/consumers/g/ids", ""))
		}
		f.ok(setSides("shared"))
		f.ok(commit("g", "t", 0, 200))
		f.wantNonMembersAt(want)
	}
}

func TestMirrorCopiesWhatNonMembersWrote(t *testing.T) {
	f := emptyCluster(t)
	f.ok(newMirror(false))
	f.ok(mirrored(mkTopic("t", 1, []int32{1})))
	for _, step := range []struct {
		written *int64
		want    id.Offset
	}{{new(int64(50)), 50}, {new(int64(60)), 60}, {nil, 100}, {new(int64(0)), 0}} {
		c := mirroredOffset("g", "t", 100)
		c.GetMirrorOffsets().Items[0].NonMemberWrite = step.written
		f.ok(c)
		f.wantNonMembersAt(step.want)
		if changes := f.s.View().MirroredOffsetChanges(c.GetMirrorOffsets()); len(changes) > 0 {
			t.Errorf("the mirror would write %v again", changes)
		}
	}
	f.ok(commit("g", "t", 0, 200))
	f.wantNonMembersAt(0)
	if !f.s.View().UsesZooKeeper("g") {
		t.Error("the job's offset would expire with the Kafka commit")
	}
}
