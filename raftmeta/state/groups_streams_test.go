package state

import (
	"reflect"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func streamsMember(name string, epoch int32, activeTasks ...int32) *pb.GroupMember {
	m := &pb.StreamsMember{Epoch: epoch, Previous: epoch - 1, State: pb.MemberState_MEMBER_UNREVOKED, TopologyEpoch: 1, Process: "p", Rack: "r", Host: "h", Port: 80,
		Tags: []*pb.ConfigEntry{{Name: "zone", Value: "a"}}, Assigned: &pb.StreamsTasks{}, Revoking: &pb.StreamsTasks{Active: []*pb.StreamsTask{{Subtopology: "1", Partition: 9, Since: 2}}},
		Target: &pb.StreamsTasks{Standby: []*pb.StreamsTask{{Subtopology: "1", Partition: 8}}}}
	for _, n := range activeTasks {
		m.Assigned.Active = append(m.Assigned.Active, &pb.StreamsTask{Subtopology: "0", Partition: n, Since: epoch})
	}
	return &pb.GroupMember{Id: name, Client: "c", Host: "h", SessionMs: 45_000, RebalanceMs: 60_000, Streams: m}
}

// A streams group keeps its topology until it is replaced, and survives a snapshot. Members may
// commit for the tasks that they held in the given epoch.
func TestStreamsGroupRows(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "nonce0")
	f.ok(mkTopic("t", 1, []int32{1}, []int32{1}))
	topic := &pb.StreamsTopic{Name: "r", Partitions: 2, Replication: -1, Configs: []*pb.ConfigEntry{{Name: "cleanup.policy", Value: "delete"}}}
	put := &pb.PutGroup{Group: "g", Generation: 3, State: pb.GroupState_GROUP_STABLE, ProtocolType: "streams", Protocol: "sticky", Subscribed: 7,
		Members: []*pb.GroupMember{streamsMember("a", 3, 0, 1)}, Streams: &pb.StreamsGroup{Assigned: 3, Ready: true, Standbys: 1, Description: []byte("nodes"), Topology: &pb.StreamsTopology{Epoch: 1,
			Subtopologies: []*pb.StreamsSubtopology{{Id: "0", Sources: []string{"t"}, Sinks: []string{"r"}}, {Id: "1", Repartitions: []*pb.StreamsTopic{topic}, Changelogs: []*pb.StreamsTopic{topic},
				Copartitions: []*pb.StreamsCopartition{{Topics: []string{"t", "r"}}}}}}}}
	f.ok(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: put}})
	before, _ := f.s.View().Group("g")
	f.ok(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: "g", GroupVersion: f.groupVersion(), Generation: 4, State: pb.GroupState_GROUP_STABLE,
		ProtocolType: "streams", Protocol: "sticky", Delta: true, Members: []*pb.GroupMember{streamsMember("b", 4, 1)}, Streams: &pb.StreamsGroup{Assigned: 4, Ready: true}}}})
	row, _ := f.s.View().Group("g")
	if len(row.Members) != 2 || row.Streams.Topology != before.Streams.Topology || row.Streams.Assigned != 4 || string(row.Streams.Description) != "nodes" || len(row.Streams.Topology.Subtopologies) != 2 {
		t.Fatalf("%+v %+v", row, row.Streams)
	}
	var e enc
	row.encode(&e)
	got := new(Group)
	d := dec{b: e.b}
	got.decode(&d)
	if d.err != nil || !reflect.DeepEqual(got, row) {
		t.Errorf("%v\n%+v\n%+v", d.err, got, row)
	}
	for _, test := range []struct {
		member     string
		generation int32
		partition  int32
		want       pb.Code
	}{
		{"a", 3, 0, pb.Code_OK}, {"a", 2, 0, pb.Code_STALE_EPOCH}, {"a", 4, 0, pb.Code_STALE_EPOCH}, {"b", 4, 0, pb.Code_OK}, {"b", 3, 1, pb.Code_STALE_EPOCH},
		{"x", 4, 0, pb.Code_UNKNOWN_MEMBER}, {"", -1, 0, pb.Code_UNKNOWN_MEMBER},
	} {
		f.want(test.want, &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Member: test.member, Generation: test.generation,
			By: "c@h", Items: []*pb.OffsetItem{{Topic: "t", Partition: test.partition, Offset: 1}}}}})
	}
	put.GroupVersion, put.Generation, put.Members[0].Streams = f.groupVersion(), 5, nil
	f.want(pb.Code_INVALID, &pb.Command{Body: &pb.Command_PutGroup{PutGroup: put}})
}
