package ztree_test

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// A target names a deleted topic until the coordinator publishes the next views.
func TestIncomingPartitionMattersOnlyWhileItsTopicExists(t *testing.T) {
	m := withTopic(t)
	m.create("/consumers/g", "")
	m.create("/consumers/g/ids", "")
	session := m.must(&statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16)}}})
	m.must(&statepb.Command{
		Origin: &statepb.Origin{Session: session.Value, AttachEpoch: session.Epoch},
		Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{
			Path: "/consumers/g/ids/a", Ephemeral: true, Data: []byte(`{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`),
		}},
	})
	topic, _ := m.s.View().Topic("t")
	m.must(&statepb.Command{Body: &statepb.Command_PublishViews{PublishViews: &statepb.PublishViews{
		Group: "g",
		Next:  &statepb.PublishGeneration{Members: []string{"a"}, Topics: []string{"t"}},
		Views: []*statepb.MemberView{{Id: "a", Target: []*statepb.TopicPartitions{{TopicId: topic.ID[:], Partitions: []int32{0}}}}},
	}}})
	wantIncoming := func(want bool) {
		t.Helper()
		view, ok := m.tree().MemberView(ztree.Observer{Session: id.SessionID(session.Value)})
		if !ok {
			t.Fatal("the member has no view")
		}
		if view.LacksOffset() != want || (view.Incoming() != 0) != want {
			t.Errorf("an offset is lacking: %t; the holders are %v; want a partition to be incoming: %t", view.LacksOffset(), view.Incoming(), want)
		}
	}
	wantIncoming(true)
	m.create("/admin/delete_topics/t", "")
	wantIncoming(false)
}
