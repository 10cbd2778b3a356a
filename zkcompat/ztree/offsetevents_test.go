package ztree_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Adjacent deleted offsets share a Change, and each still gets its own event.
func TestEveryDeletedOffsetHasAnEvent(t *testing.T) {
	s := state.New()
	apply := func(c *pb.Command) state.Applied {
		c.Version = state.CommandVersion
		entry, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
		if err != nil {
			t.Fatal(err)
		}
		return s.Apply(s.View().Index()+1, 1, entry)
	}
	var got, want []string
	offsets := &pb.CommitOffsets{Group: "g", Generation: -1}
	for p := range int32(200) {
		if p%50 != 3 {
			offsets.Items = append(offsets.Items, &pb.OffsetItem{Topic: "t", Partition: p})
			want = append(want, fmt.Sprint("/consumers/g/offsets/t/", p))
		}
	}
	apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: offsets}})
	a := apply(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}})
	events, _ := ztree.Events(a.View, a.Changes, nil, nil)
	for _, e := range events {
		if e.Type == ztree.Deleted && strings.Contains(e.Path, "/offsets/t/") {
			got = append(got, e.Path)
		}
	}
	if !slices.Equal(got, want) || len(a.Changes) > 50 {
		t.Errorf("%d changes gave events for %v, want %v", len(a.Changes), got, want)
	}
}
