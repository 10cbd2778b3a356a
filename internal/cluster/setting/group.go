package setting

import "math"

const (
	noAssignmentInterval = NoEffect + "There is no configurable interval between assignments."
	legacyAssignmentHelp = "The value auto means the coordinator, unless a member has a fixed consumer.id. " +
		"The default is client in migrated clusters, and in clusters that were created before release 0.4.0. " +
		"A group with separate sides ignores this setting."
	noKafkaBounds  = "Kafka's broker-wide minimum and maximum do not apply."
	kafkaHeartbeat = "Kafka's default is 5000. " + noKafkaBounds
)

// The values of LegacySides.
const (
	SidesShared   = "shared"
	SidesSeparate = "separate"
)

const clusterLegacySidesKey = "barnabas.legacy.sides"

const securedSidesHelp = "The default is separate where Kafka clients must authenticate and no broker advertises plaintext to other hosts."

var legacySides = oneOf(SidesShared, SidesSeparate)

var legacyAssignments = oneOf("auto", "coordinator", "client")

// The group settings.
var (
	ConsumerAssignmentIntervalMs = group(Definition{
		Name: "consumer.assignment.interval.ms",
		Type: Int, Default: "0", Valid: Within(0, math.MaxInt32),
		Help: noAssignmentInterval,
	})

	ConsumerHeartbeatIntervalMs = group(Definition{
		Name: ConsumerHeartbeatIntervalMsKey, Broker: "group.consumer.heartbeat.interval.ms",
		Type: Int, Default: "1000", Valid: Within(1, math.MaxInt32),
		Help:  "Heartbeat interval of consumer group members (KIP-848).",
		Kafka: kafkaHeartbeat,
		File:  File{Help: "Heartbeat interval for members of consumer groups (KIP-848)."},
	})

	ConsumerSessionTimeoutMs = group(Definition{
		Name: ConsumerSessionTimeoutMsKey, Broker: "group.consumer.session.timeout.ms",
		Type: Int, Default: "45000", Valid: Within(1, math.MaxInt32),
		Help:  "Time without a heartbeat after which a consumer group member is removed.",
		Kafka: noKafkaBounds,
		File:  File{Help: "Session timeout for members of consumer groups (KIP-848)."},
	})

	ErrorsDeadLetterQueueCopyRecordEnable = group(Definition{
		Name: "errors.deadletterqueue.copy.record.enable",
		Type: Boolean, Default: "false", Valid: boolean,
		Help: NoEffect + "Share groups have no dead-letter queues.",
	})

	ErrorsDeadLetterQueueTopicName = group(Definition{
		Name: "errors.deadletterqueue.topic.name",
		Type: String, Valid: only("", "dead-letter queues are not supported"),
		Help: NoEffect + "Share groups have no dead-letter queues.",
	})

	LegacyAssignment = group(Definition{
		Name: LegacyAssignmentKey, Broker: ClusterLegacyAssignmentKey,
		Type: String, Default: "auto", Valid: legacyAssignments,
		Help:  "Who assigns the partitions of ZooKeeper-based JVM consumers. " + legacyAssignmentHelp,
		Kafka: "Not in Kafka. The cluster-wide default is `barnabas.legacy.assignment`.",
		File:  File{Absent: true},
	})

	LegacyAssignor = group(Definition{
		Name: LegacyAssignorKey,
		Type: String, Default: "auto", Valid: oneOf("auto", "range", "roundrobin"),
		Help:  "The assignor whose properties the coordinator preserves for ZooKeeper-based consumers. The value auto infers it from their claims.",
		Kafka: "Not in Kafka.",
	})

	LegacyFallback = group(Definition{
		Name: LegacyFallbackKey,
		Type: String, Valid: Anything,
		Help: "The ZooKeeper-based member whose rebalance listener failed without the whole group's assignment. " +
			"The coordinator sets it. " +
			"Until it is unset, the members assign the partitions themselves.",
		Kafka: "Not in Kafka.",
	})

	LegacySides = group(Definition{
		Name: "legacy.sides", Broker: clusterLegacySidesKey,
		Type: String, Default: SidesShared, Valid: legacySides,
		Help: "Whether the group's znodes and OffsetCommit v0 share partitions and offsets with its Kafka-protocol members, " +
			"or are plain ZooKeeper data as on Kafka. " + securedSidesHelp,
		Kafka: "Not in Kafka, where the sides are always separate. The cluster-wide default is `barnabas.legacy.sides`.",
		File:  File{Absent: true},
	})

	ShareAssignmentIntervalMs = group(Definition{
		Name: "share.assignment.interval.ms",
		Type: Int, Default: "0", Valid: Within(0, math.MaxInt32),
		Help: noAssignmentInterval,
	})

	ShareDeliveryCountLimit = group(Definition{
		Name: ShareDeliveryCountLimitKey, Broker: "group.share.delivery.count.limit",
		Type: Int, Default: "5", Valid: Within(2, 10),
		Help:  "Maximum number of delivery attempts for a record in a share group.",
		Kafka: noKafkaBounds,
	})

	ShareHeartbeatIntervalMs = group(Definition{
		Name: ShareHeartbeatIntervalMsKey, Broker: "group.share.heartbeat.interval.ms",
		Type: Int, Default: "1000", Valid: Within(1, math.MaxInt32),
		Help:  "Heartbeat interval of share group members (KIP-932).",
		Kafka: kafkaHeartbeat,
		File:  File{Help: "Heartbeat interval for members of share groups (KIP-932)."},
	})

	ShareIsolationLevel = group(Definition{
		Name: ShareIsolationLevelKey,
		Type: String, Default: "read_uncommitted", Valid: oneOf("read_committed", "read_uncommitted"),
		Help: "Whether a share group receives records of open and aborted transactions.",
	})

	SharePartitionMaxRecordLocks = group(Definition{
		Name: SharePartitionMaxRecordLocksKey, Broker: "group.share.partition.max.record.locks",
		Type: Int, Default: "2000", Valid: Within(100, 10_000),
		Help:  "Maximum number of records per partition that a share group can have in flight.",
		Kafka: noKafkaBounds,
		File:  File{Help: "Maximum number of records that a share group may have in flight per partition."},
	})

	ShareRecordLockDurationMs = group(Definition{
		Name: ShareRecordLockDurationMsKey, Broker: "group.share.record.lock.duration.ms",
		Type: Int, Default: "30000", Valid: Within(1000, 3_600_000),
		Help:  "Time a share group member has to acknowledge a record before it is redelivered.",
		Kafka: noKafkaBounds,
		File:  File{Help: "Time a share group member may hold a record before it is redelivered."},
	})

	ShareRenewAcknowledgeEnable = group(Definition{
		Name: ShareRenewAcknowledgeEnableKey,
		Type: Boolean, Default: "true", Valid: boolean,
		Help: "Allow share group members to renew their record locks.",
	})

	ShareSessionTimeoutMs = group(Definition{
		Name: ShareSessionTimeoutMsKey, Broker: "group.share.session.timeout.ms",
		Type: Int, Default: "45000", Valid: Within(1, math.MaxInt32),
		Help:  "Time without a heartbeat after which a share group member is removed.",
		Kafka: noKafkaBounds,
		File:  File{Help: "Session timeout for members of share groups."},
	})

	StreamsAcceptableRecoveryLag = group(Definition{
		Name: StreamsAcceptableRecoveryLagKey,
		Type: Long, Default: "10000", Valid: Within(0, math.MaxInt32),
		Help: "Changelog lag, in records, that members of a streams group are told to treat as caught up.",
	})

	StreamsAssignmentIntervalMs = group(Definition{
		Name: "streams.assignment.interval.ms",
		Type: Int, Default: "0", Valid: Within(0, math.MaxInt32),
		Help: noAssignmentInterval,
	})

	StreamsHeartbeatIntervalMs = group(Definition{
		Name: StreamsHeartbeatIntervalMsKey, Broker: "group.streams.heartbeat.interval.ms",
		Type: Int, Default: "1000", Valid: Within(1, math.MaxInt32),
		Help:  "Heartbeat interval of streams group members (KIP-1071).",
		Kafka: kafkaHeartbeat,
		File: File{
			Help:  "Heartbeat interval for members of streams groups (KIP-1071).",
			Kafka: "Default in 4.4: 5000.",
		},
	})

	StreamsInitialRebalanceDelayMs = group(Definition{
		Name: StreamsInitialRebalanceDelayMsKey, Broker: "group.streams.initial.rebalance.delay.ms",
		Type: Int, Default: "0", Valid: Within(0, math.MaxInt32),
		Help:  "Time a new streams group waits for more members before its first assignment.",
		Kafka: "Kafka's default is 3000.",
		File: File{
			Help:  "Time the first assignment of a streams group waits for more members.",
			Kafka: "Default in 4.4: 3000.",
		},
	})

	StreamsNumStandbyReplicas = group(Definition{
		Name: StreamsNumStandbyReplicasKey, Broker: "group.streams.num.standby.replicas",
		Type: Int, Default: "0", Valid: Within(0, 2),
		Help: "Number of standby replicas for each stateful task of a streams group.",
	})

	StreamsRackAwareAssignmentTags = group(Definition{
		Name: "streams.rack.aware.assignment.tags",
		Type: List, Valid: tagNames,
		Help: NoEffect + "The sticky assignor does not use client tags.",
	})

	StreamsSessionTimeoutMs = group(Definition{
		Name: StreamsSessionTimeoutMsKey, Broker: "group.streams.session.timeout.ms",
		Type: Int, Default: "45000", Valid: Within(1, math.MaxInt32),
		Help:  "Time without a heartbeat after which a streams group member is removed.",
		Kafka: noKafkaBounds,
		File:  File{Help: "Session timeout for members of streams groups."},
	})

	StreamsTaskOffsetIntervalMs = group(Definition{
		Name: StreamsTaskOffsetIntervalMsKey,
		Type: Int, Default: "60000", Valid: Within(1, math.MaxInt32),
		Help: "Interval at which members of a streams group report their task offsets.",
	})
)
