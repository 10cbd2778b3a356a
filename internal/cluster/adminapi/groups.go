package adminapi

import (
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/lag"
)

// GroupExplanation is the response of GET /v1/groups/{group}/rebalances.
type GroupExplanation struct {
	display.RebalanceHistory
	Lag *lag.Report `json:"lag,omitempty"` // only with ?lag=true
}
