package console

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestResetAlsoWritesTheZnodeOfAJob(t *testing.T) {
	for from, want := range map[pb.OffsetOrigin][]int16{pb.OffsetOrigin_ORIGIN_KAFKA: {8}, pb.OffsetOrigin_ORIGIN_ZNODE: {8, 0}} {
		n := newEditableNode(t)
		n.records = 5
		last := committed("g", "t", 1)
		last.GetCommitOffsets().From, last.GetCommitOffsets().By = from, "job@192.0.2.1"
		n.do(last)
		var versions []int16
		n.respond = func(req kmsg.Request) kmsg.Response {
			if commit, ok := req.(*kmsg.OffsetCommitRequest); ok && commit.Topics[0].Partitions[0].Offset == 5 {
				versions = append(versions, commit.Version)
			}
			return n.serveRequest(req)
		}
		s := n.open(nil, "")
		preview := s.preview("reset-offsets", "group=g&topic=t&to=latest")
		assertPage(t, from.String(), s.confirm("reset-offsets", preview), 200, "were reset")
		if !slices.Equal(versions, want) {
			t.Errorf("%v: commits of the versions %v, want %v", from, versions, want)
		}
	}
}
