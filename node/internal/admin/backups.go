package admin

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/archive/api"
)

var _ api.Service = (*API)(nil)

// BackupAction implements api.Service.
func (ap *API) BackupAction(ctx context.Context, action api.Action, req api.Request) (*api.Response, error) {
	return ap.Archive.Do(ctx, action, req)
}

// BackupStatus implements api.Service.
func (ap *API) BackupStatus() api.Status { return ap.Archive.Status() }

// BackupStatus serves the cluster page and `cluster doctor`.
func (pg *Pages) BackupStatus() api.Status { return pg.Archive.Status() }

// RecoveryPoints serves the backup page.
func (pg *Pages) RecoveryPoints(ctx context.Context) (*api.Response, error) {
	return pg.Archive.Do(ctx, api.List, api.Request{})
}
