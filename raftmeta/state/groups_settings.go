package state

import "github.com/barnabas-mq/barnabas/internal/cluster/setting"

// Group configuration keys (org.apache.kafka.coordinator.group.GroupConfig), which override the
// broker's defaults.
const (
	GroupHeartbeat = setting.ConsumerHeartbeatIntervalMsKey
	GroupSession   = setting.ConsumerSessionTimeoutMsKey

	StreamsHeartbeat = setting.StreamsHeartbeatIntervalMsKey
	StreamsSession   = setting.StreamsSessionTimeoutMsKey
	StreamsStandbys  = setting.StreamsNumStandbyReplicasKey
	StreamsDelay     = setting.StreamsInitialRebalanceDelayMsKey

	ShareHeartbeat  = setting.ShareHeartbeatIntervalMsKey
	ShareSession    = setting.ShareSessionTimeoutMsKey
	ShareLock       = setting.ShareRecordLockDurationMsKey
	ShareDeliveries = setting.ShareDeliveryCountLimitKey
	ShareLocks      = setting.SharePartitionMaxRecordLocksKey
	ShareReset      = "share.auto.offset.reset"
	ShareIsolation  = setting.ShareIsolationLevelKey
	ShareRenew      = setting.ShareRenewAcknowledgeEnableKey
)
