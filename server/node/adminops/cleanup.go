package adminops

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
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
	return done, err
}
