package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// inDirs builds a broker's report of its log directories, with the given partitions in the last. A
// leading "!" marks an offline directory.
func (f *fixture) inDirs(b int32, topic byte, partitions []int32, dirs ...string) *pb.Command {
	row, _ := f.s.View().Broker(id.BrokerID(b))
	c := &pb.AssignReplicasToDirs{Broker: b, BrokerEpoch: uint64(row.Epoch)}
	for _, d := range dirs {
		path, lost := strings.CutPrefix(d, "!")
		c.Dirs = append(c.Dirs, &pb.LogDir{Path: []byte(path), Lost: lost})
	}
	if partitions != nil {
		c.Replicas = []*pb.ReplicasInDir{{Dir: int32(len(dirs) - 1), Partitions: []*pb.TopicPartitions{{TopicId: topicID(topic), Partitions: partitions}}}}
	}
	return &pb.Command{Level: DirsLevel, Body: &pb.Command_AssignReplicasToDirs{AssignReplicasToDirs: c}}
}

// A replica's directory is recorded for as long as the replica, topic and directory exist.
func TestReplicasInDirs(t *testing.T) {
	f := newFixture(t)
	for n := int32(1); n <= 3; n++ {
		f.broker(n, "n")
	}
	on := make([][]int32, 70) // enough partitions to span two rows
	for i := range on {
		on[i] = []int32{1, 2}
	}
	f.ok(mkTopic("t", 1, on...))
	f.ok(mkTopic("u", 2, []int32{1, 2}))
	// expect checks a broker's replicas outside its first directory, and those in offline ones.
	// "t3:1" is partition t-3 in directory 1.
	expect := func(b int32, want string) {
		t.Helper()
		f.s = roundTrip(t, f.s)
		v := f.s.View()
		row, _ := v.Broker(id.BrokerID(b))
		var elsewhere, lost []string
		v.Topics(func(topic *Topic) bool {
			for n := range topic.Partitions {
				name := fmt.Sprint(topic.Name, n)
				if dir := v.DirOf(row.ID, topic.ID, n); dir > 0 {
					elsewhere = append(elsewhere, fmt.Sprint(name, ":", dir))
				}
				if v.InLostDir(row, topic.ID, n) {
					lost = append(lost, name)
				}
			}
			return true
		})
		if got := fmt.Sprint(elsewhere, " lost ", lost); got != want {
			t.Errorf("broker %d has %s, want %s", b, got, want)
		}
	}
	before := f.part("t", 3).Epoch
	f.ok(f.inDirs(1, 1, []int32{3, 69, 70, -1}, "/a", "/b")) // unknown partitions are ignored
	f.ok(f.inDirs(1, 2, []int32{0}, "/a", "/b"))
	f.ok(f.inDirs(1, 9, []int32{0}, "/a", "/b")) // so are unknown topics
	f.ok(f.inDirs(3, 1, []int32{0}, "/a", "/b")) // and partitions without a replica on the broker
	expect(1, "[t3:1 t69:1 u0:1] lost []")
	expect(2, "[] lost []")
	expect(3, "[] lost []")
	if now := f.part("t", 3).Epoch; now != before {
		t.Errorf("the partition epoch changed from %d to %d, which invalidates concurrent commands", before, now)
	}

	f.ok(f.inDirs(1, 0, nil, "/a", "!/b"))
	expect(1, "[t3:1 t69:1 u0:1] lost [t3 t69 u0]")
	b, _ := f.s.View().Broker(1)
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: uint64(b.Epoch)}}})
	expect(1, "[t3:1 t69:1 u0:1] lost [t3 t69 u0]") // still known while the broker is down
	stale := f.inDirs(1, 0, nil, "/a", "/b")
	f.want(pb.Code_FENCED, stale)
	f.broker(1, "again")
	f.want(pb.Code_FENCED, stale)
	expect(1, "[t3:1 t69:1 u0:1] lost [t3 t69 u0]")
	f.ok(f.inDirs(1, 0, nil, "/a", "/b"))
	f.ok(f.inDirs(1, 1, []int32{69}, "/a", "/b")) // a repeat
	expect(1, "[t3:1 t69:1 u0:1] lost []")

	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
	expect(1, "[u0:1] lost []")
	f.ok(reassign(2, 2, 3))
	f.lead("u", 2)
	f.inSync("u", 1, 2, 3)
	if r := f.complete("u"); r.Code != pb.Code_OK {
		t.Fatal(r)
	}
	expect(1, "[] lost []")

	f.ok(f.inDirs(2, 2, []int32{0}, "/a", "/b"))
	refused := f.inDirs(2, 2, []int32{0}, "/a", "/b", "/c")
	refused.GetAssignReplicasToDirs().Replicas[0].Dir = 3
	f.want(pb.Code_INVALID, refused)
	expect(2, "[u0:1] lost []")
	f.ok(f.inDirs(2, 0, nil, "/a", "/c")) // another disk now has this position
	expect(2, "[] lost []")
	f.ok(f.inDirs(2, 2, []int32{0}, "/a", "/c"))
	f.ok(f.inDirs(2, 0, nil))
	expect(2, "[] lost []")
	f.ok(f.inDirs(2, 2, []int32{0}, "/a", "/c"))
	b, _ = f.s.View().Broker(2)
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 2, Epoch: uint64(b.Epoch)}}})
	replacing := register(2, "another", "n")
	replacing.GetRegisterBroker().Replace = true
	f.ok(replacing)
	expect(2, "[] lost []")
	if b, _ := f.s.View().Broker(2); b.Dirs != nil {
		t.Errorf("the replacement inherited the directories %v", b.Dirs)
	}
	if keys, _ := f.s.dirs.collect(""); len(keys) > 0 {
		t.Errorf("orphaned rows: %q", keys)
	}
}

// Below the command's feature level, the state must match that of older builds.
func TestDirsNeedTheirLevel(t *testing.T) {
	f := foundedAt(t, DirsLevel-1)
	f.broker(1, "n")
	f.want(pb.Code_LEVEL, f.inDirs(1, 0, nil, "/a", "/b"))
	if b, _ := f.s.View().Broker(1); b.Dirs != nil {
		t.Errorf("%v", b.Dirs)
	}
}
