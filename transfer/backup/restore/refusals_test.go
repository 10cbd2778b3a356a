package restore

import (
	"context"
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

func TestRefusedRestoreCreatesNoTopic(t *testing.T) {
	for want, obstruct := range map[string]func(f *fixture, newest format.PointInfo){
		"to restore an earlier point": func(f *fixture, newest format.PointInfo) { f.objects.Corrupt(newest.Key()) },
		"the owner runs": func(f *fixture, _ format.PointInfo) {
			f.TakeOver = func(context.Context, bool) (int64, error) { return 0, errors.New("the owner runs") }
		},
		"stale command": func(f *fixture, _ format.PointInfo) {
			f.Propose = func(context.Context, *pb.Command) (*pb.Result, error) {
				return &pb.Result{Code: pb.Code_STALE, Text: "stale command"}, nil
			}
		},
	} {
		f := newFixture(t)
		topic := f.topic("t", 1, format.Chain{})
		f.point(format.PointInfo{}, topic)
		obstruct(f, f.point(format.PointInfo{}, topic))
		_, err := f.Cluster(t.Context(), backupapi.Request{TakeOver: true})
		wantError(t, err, want)
		_, created := f.View().Topic("t")
		if created {
			t.Errorf("%s: the topic was created", want)
		}
	}
}
