package api

import "context"

// Reporter is a pages.Node that supports object storage.
type Reporter interface{ BackupStatus() Status }

// PointLister is a pages.Node that can list the recovery points.
type PointLister interface {
	RecoveryPoints(context.Context) (*Response, error)
}
