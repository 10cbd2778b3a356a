package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/server/admin"
)

func TestFailedReplicasAreGroupedByCause(t *testing.T) {
	reasons := []admin.Reason{{Name: display.ReasonLogs, Detail: "31 replicas"}, {Name: display.ReasonReplicaFailed, Detail: "other-0: corrupt"}}
	for i := range 30 {
		reasons = append(reasons, admin.Reason{Name: display.ReasonReplicaFailed, Detail: fmt.Sprintf("orders-%d: open /data/orders-%[1]d: I/O error", i)})
	}
	reasons = append(reasons, admin.Reason{Name: display.ReasonDisk, Detail: "/disk2 is lost: offline"}, admin.Reason{Name: display.ReasonReplicaFailed, Detail: "third-0: offline"})
	got := groupFailedReplicas(reasons)
	if len(got) != 3 || got[1].Detail != "other-0: corrupt" || !strings.HasSuffix(got[2].Detail, "and 24 more") {
		t.Errorf("%+v", got)
	}
}
