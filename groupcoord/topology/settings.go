package topology

// Group settings that the coordinator passes on to the members that run a topology.
const (
	OffsetIntervalSetting = "streams.task.offset.interval.ms"
	RecoveryLagSetting    = "streams.acceptable.recovery.lag"
)
