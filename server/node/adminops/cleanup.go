package adminops

import (
	"context"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var _ usage.Cleaner = (*API)(nil)

// Cleanup implements usage.Cleaner.
func (ap *API) Cleanup(ctx context.Context, req usage.Cleanup) (usage.Cleaned, error) {
	v, err := ap.latestView(ctx)
	if err != nil {
		return usage.Cleaned{}, err
	}
	done, err := ap.Cleaner.Cleanup(ctx, v, req)
	if !req.DryRun && done.Deleted > 0 {
		ap.Log.Info("deleted unused metadata on request", "kind", req.Kind, "match", req.Match, "deleted", done.Deleted)
	}
	deletedZnodes := req.Kind == usage.Znodes && done.Deleted > 0 // the other kinds have an entry for each deletion
	if !req.DryRun && deletedZnodes {
		ap.record(ctx, "clean up znodes", state.AuditCluster, "", &statepb.AuditValue{Name: req.Match, Old: new(fmt.Sprint(done.Deleted, " unused znodes"))})
	}
	return done, err
}
