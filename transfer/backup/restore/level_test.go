package restore

import (
	"fmt"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/feature"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
)

func TestSkipCorruptRequiresItsFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.point(format.PointInfo{}, f.topic("t", 1, format.Chain{}))
	old := state.New().View().Rehearse()
	old.Do(0, &pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "new", Level: feature.RestoreGaps - 1}}})
	f.View = old.View
	refusal := fmt.Sprintf("--skip-corrupt needs feature level %d, and the cluster is at %d", feature.RestoreGaps, feature.RestoreGaps-1)
	_, err := f.Cluster(t.Context(), backupapi.Request{SkipCorrupt: true, TakeOver: true})
	wantError(t, err, refusal)
	_, err = f.Topic(t.Context(), backupapi.Request{SkipCorrupt: true, Topic: "t"})
	wantError(t, err, refusal)
	_, created := f.metadata.View().Topic("t")
	if created || f.takeOvers > 0 {
		t.Errorf("the topic was created: %v; take-overs: %d", created, f.takeOvers)
	}
}
