package adminops

import (
	"context"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

var _ backupapi.Service = (*API)(nil)

// BackupAction implements backupapi.Service.
func (ap *API) BackupAction(ctx context.Context, action backupapi.Action, req backupapi.Request) (*backupapi.Response, error) {
	return ap.Archive.Do(ctx, action, req)
}

// BackupStatus implements backupapi.Service.
func (ap *API) BackupStatus() backupapi.Status { return ap.Archive.Status() }

// BackupStatus serves the cluster page and `cluster doctor`.
func (pg *Pages) BackupStatus() backupapi.Status { return pg.Archive.Status() }

// RecoveryPoints serves the backup page.
func (pg *Pages) RecoveryPoints(ctx context.Context) (*backupapi.Response, error) {
	return pg.Archive.Do(ctx, backupapi.List, backupapi.Request{})
}
