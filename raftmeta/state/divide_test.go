package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The pieces of a divided command hold all its items, in order.
func TestDivide(t *testing.T) {
	var items []*pb.OffsetItem
	for p := range int32(500) {
		items = append(items, &pb.OffsetItem{Topic: "t", Partition: p, Metadata: strings.Repeat("m", 4000)})
	}
	var shares []*pb.ShareOffset
	for p := range int32(50_000) {
		shares = append(shares, &pb.ShareOffset{Topic: "topic", Partition: p, Offset: 5})
	}
	for _, original := range []*pb.Command{
		{Version: 1, Level: 2, Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{Group: "g", Offsets: shares, Forget: []string{"u", "v"}}}},
		{Version: 1, Level: 1, Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Member: "m", Generation: 3, By: "c@h", From: pb.OffsetOrigin_ORIGIN_ZNODE,
			Instance: "i", NoEpochs: true, NotSince: 9, Items: items}}},
		{Version: 1, Level: 1, Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g", GroupVersion: 7, Items: items}}},
	} {
		pieces := Divide(original)
		joined := proto.CloneOf(pieces[0])
		for _, p := range pieces {
			if size := proto.Size(p); size > 2*partSize {
				t.Errorf("a piece of %d bytes", size)
			}
		}
		for _, p := range pieces[1:] {
			proto.Merge(joined, p) // concatenates repeated fields
		}
		if len(pieces) < 2 || !proto.Equal(joined, original) {
			t.Errorf("the %d pieces of %T do not add up to the original", len(pieces), original.Body)
		}
	}
	if pieces := Divide(create("/x", "")); pieces != nil {
		t.Errorf("%v", pieces)
	}
}

// Joined merges the pieces' results. want is the overall code, followed by any per-item codes.
func TestJoined(t *testing.T) {
	ok, late := &pb.Result{}, &pb.Result{Code: pb.Code_OFFSET_STALE}
	rejected, term := &pb.Result{Code: pb.Code_UNKNOWN_MEMBER}, &pb.Result{Code: pb.Code_STALE_TERM}
	piece := &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Items: make([]*pb.OffsetItem, 2)}}}
	deletes := &pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Items: make([]*pb.OffsetItem, 2)}}}
	for _, c := range []struct {
		of      *pb.Command
		results []*pb.Result
		want    string
	}{
		{piece, []*pb.Result{ok, ok}, "OK"},
		{piece, []*pb.Result{rejected, rejected}, "UNKNOWN_MEMBER"},
		{piece, []*pb.Result{ok, rejected}, "OK OK OK UNKNOWN_MEMBER UNKNOWN_MEMBER"},
		{piece, []*pb.Result{{Parts: []*pb.Result{ok, late}}, ok}, "OK OK OFFSET_STALE OK OK"},
		{piece, []*pb.Result{ok, term}, "STALE_TERM"},
		{deletes, []*pb.Result{ok, ok}, "OK"},
		{deletes, []*pb.Result{{Code: pb.Code_STALE}, ok}, "STALE"},
	} {
		var results []Settled
		for _, r := range c.results {
			results = append(results, Settled{Result: r})
		}
		r := Joined(slices.Repeat([]*pb.Command{c.of}, len(results)), results)
		got := r.Code.String()
		for _, p := range r.Parts {
			got += fmt.Sprint(" ", p.Code)
		}
		if got != c.want {
			t.Errorf("%v: %s, want %s", c.results, got, c.want)
		}
	}
}
