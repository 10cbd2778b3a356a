package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// meta is the singleton row of cluster-wide values. The tag of each field names its only writer.
type meta struct {
	ClusterID       string               `owner:"clusterOwner"`
	Level           uint32               `owner:"clusterOwner"`
	ZXID            id.ZXID              `owner:"applying"`
	ClockMs         int64                `owner:"State"` // cluster time, from the bootstrap
	WallMs          int64                `owner:"State"` // of the last entry
	NextProducer    int64                `owner:"transactionsOwner"`
	NextSession     int64                `owner:"znodesOwner"`
	ControllerEpoch int32                `owner:"clusterOwner"`
	Controller      id.BrokerID          `owner:"clusterOwner"`
	ControllerTerm  id.Term              `owner:"clusterOwner"`
	Note            string               `owner:"clusterOwner"` // set only by upgrade tests; see level_next.go
	Recoveries      Recoveries           `owner:"clusterOwner"`
	Backup          *statepb.BackupState `owner:"backupOwner"`  // immutable; nil until it is set
	MemberViews     bool                 `owner:"clusterOwner"` // see View.DefaultLegacyAssignment
	Secured         bool                 `owner:"clusterOwner"` // sides are separate by default (cluster_secured.go)
	AuditDropped    uint64               `owner:"auditOwner"`   // see View.AuditDropped
	AuditDroppedMs  int64                `owner:"auditOwner"`
}
