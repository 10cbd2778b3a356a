package topology

import "github.com/barnabas-mq/barnabas/internal/cluster/setting"

// Group settings that the coordinator passes on to the members that run a topology.
const (
	OffsetIntervalSetting = setting.StreamsTaskOffsetIntervalMsKey
	RecoveryLagSetting    = setting.StreamsAcceptableRecoveryLagKey
)
