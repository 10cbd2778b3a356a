package setting

import (
	"math"
)

// fewestConnections is the lowest connection limit at which an admin tool can still revert the
// setting.
const fewestConnections = 5

const noThreadPools = NoEffect + "Threads are managed by the Go runtime."

// The dynamic broker settings that are not topic defaults.
var (
	BackgroundThreads = broker(Definition{
		Name: "background.threads",
		Type: Int, Default: "10", Valid: Within(1, math.MaxInt32),
		Help: noThreadPools,
	})

	ClusterLegacyAssignment = broker(Definition{
		Name: ClusterLegacyAssignmentKey,
		Type: String, Default: "auto", Valid: legacyAssignments,
		ClusterWide: true,
		Help:        "Default of the group setting legacy.assignment. Can only be set cluster-wide. " + legacyAssignmentHelp,
		File:        File{Absent: true},
	})

	ClusterLegacySides = broker(Definition{
		Name: clusterLegacySidesKey,
		Type: String, Default: SidesShared, Valid: legacySides,
		ClusterWide: true,
		Help:        "Default of the group setting legacy.sides, also for existing groups. Can only be set cluster-wide. " + securedSidesHelp,
		File:        File{Absent: true},
	})

	RetentionPaused = broker(Definition{
		Name: RetentionPausedKey,
		Type: Boolean, Default: "false", Valid: oneOf("true", "false"),
		ClusterWide: true,
		Help:        "Pauses retention, compaction and the expiry of deleted topics. Set by a metadata recovery. Can only be set cluster-wide.",
		File:        File{Absent: true},
	})

	VoterCount = broker(Definition{
		Name: VoterCountKey,
		Type: Int, Default: "3", Valid: oneOf("3", "5"),
		ClusterWide: true,
		Help:        "Number of voters in the metadata quorum. Can only be set cluster-wide.",
		File:        File{Absent: true},
	})

	FollowerReplicationThrottledRate = broker(Definition{
		Name: "follower.replication.throttled.rate",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(0),
		HiddenUnlessSet: true,
		Help:            "Maximum bytes per second that this broker fetches for throttled follower replicas.",
		File:            File{Absent: true},
	})

	LeaderReplicationThrottledRate = broker(Definition{
		Name: "leader.replication.throttled.rate",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(0),
		HiddenUnlessSet: true,
		Help:            "Maximum bytes per second that this broker sends from throttled leader replicas.",
		File:            File{Absent: true},
	})

	LogCleanerBackoffMs = broker(Definition{
		Name: "log.cleaner.backoff.ms",
		Type: Long, Default: "15000", Valid: Within(1, math.MaxInt32),
		Help: "Interval between checks for logs to compact.",
		File: File{Valid: new(atLeast(1)), Clamp: true},
	})

	LogCleanerDedupeBufferSize = broker(Definition{
		Name: "log.cleaner.dedupe.buffer.size",
		Type: Long, Default: "134217728", Valid: atLeast(1 << 20),
		Help: "Total memory for key deduplication during log compaction. The default is capped at a sixteenth of the node's memory limit.",
		File: File{Valid: new(atLeast(1024))},
	})

	LogCleanerIOMaxBytesPerSecond = broker(Definition{
		Name: "log.cleaner.io.max.bytes.per.second",
		Type: Double, Valid: positive,
		Help: "Maximum combined read and write throughput of log compaction. If unset, compaction slows down only for the sake of producers.",
	})

	LogCleanerThreads = broker(Definition{
		Name: "log.cleaner.threads",
		Type: Int, Default: "1", Valid: Within(1, 1000),
		Help: "Number of partitions that are compacted concurrently.",
	})

	MaxConnections = broker(Definition{
		Name: "max.connections",
		Type: Int, Default: "2147483647", Valid: Within(fewestConnections, math.MaxInt32),
		Help: "Maximum number of Kafka client connections, subject to the open file limit. Further connections displace those of the largest address, or wait.",
		File: File{Valid: new(Within(0, math.MaxInt32))},
	})

	MaxConnectionsPerIP = broker(Definition{
		Name: "max.connections.per.ip",
		Type: Int, Default: "2147483647", Valid: Within(fewestConnections, math.MaxInt32),
		Help: "Maximum number of Kafka client connections from one IP address. Further connections are closed.",
		File: File{Valid: new(Within(0, math.MaxInt32))},
	})

	MaxConnectionsPerIPOverrides = broker(Definition{
		Name: "max.connections.per.ip.overrides",
		Type: String, Valid: connectionOverrides,
		Help: "Per-host overrides of max.connections.per.ip, each as host:number.",
		File: File{Type: List},
	})

	MaxMetadataBytes = broker(Definition{
		Name: MaxMetadataBytesKey,
		Type: Int, Default: "536870912", Valid: Within(1<<20, math.MaxInt32),
		ClusterWide: true,
		Help: "Memory limit for committed offsets, groups, transactional IDs and dynamic configuration. " +
			"Beyond it, the applications that hold the most are rejected.",
	})

	MaxProducerStateBytes = broker(Definition{
		Name: MaxProducerStateBytesKey,
		Type: Long, Default: "0", Valid: atLeast(1 << 20),
		Help: "Memory limit for the state of idempotent producers in all partitions of a broker. " +
			"Beyond it, the partitions with the most producers evict idle ones. " +
			"0 means an eighth of barnabas.memory.limit.bytes.",
		File: File{Valid: new(atLeast(0))},
	})

	NumIOThreads = broker(Definition{
		Name: "num.io.threads",
		Type: Int, Default: "8", Valid: Within(1, math.MaxInt32),
		Help: noThreadPools,
	})

	NumNetworkThreads = broker(Definition{
		Name: "num.network.threads",
		Type: Int, Default: "3", Valid: Within(1, math.MaxInt32),
		Help: noThreadPools,
	})

	NumRecoveryThreadsPerDataDir = broker(Definition{
		Name: "num.recovery.threads.per.data.dir",
		Type: Int, Default: "2", Valid: Within(1, math.MaxInt32),
		Help: noThreadPools,
	})

	NumReplicaFetchers = broker(Definition{
		Name: "num.replica.fetchers",
		Type: Int, Default: "1", Valid: Within(1, math.MaxInt32),
		Help: noThreadPools,
	})

	ProducerIDExpirationMs = broker(Definition{
		Name: "producer.id.expiration.ms",
		Type: Int, Default: "86400000", Valid: Within(1, math.MaxInt32),
		Help: "Time after which a partition discards the state of an idle producer.",
	})

	ReplicaAlterLogDirsIOMaxBytesPerSecond = broker(Definition{
		Name: "replica.alter.log.dirs.io.max.bytes.per.second",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(0),
		HiddenUnlessSet: true,
		Help:            "Maximum bytes per second for moving replicas between log directories.",
		File:            File{Absent: true},
	})

	SaslKerberosMinTimeBeforeRelogin = broker(Definition{
		Name: "sasl.kerberos.min.time.before.relogin",
		Type: Long, Default: "60000", Valid: atLeast(0),
		Help: NoEffect + "The broker validates tickets with its keytab and never contacts the KDC.",
	})

	SlowBrokerDemotionEnable = broker(Definition{
		Name: SlowBrokerDemotionEnableKey,
		Type: Boolean, Default: "true", Valid: oneOf("true", "false"),
		Help: "Lets a broker whose disk is persistently much slower than those of its peers give up leadership and leave the ISRs that keep two members and min.insync.replicas without it. " +
			"The disk is reported either way.",
	})

	TransactionalIDExpirationMs = broker(Definition{
		Name: TransactionalIDExpirationMsKey,
		Type: Int, Default: "604800000", Valid: Within(1, math.MaxInt32),
		ClusterWide: true,
		Help:        "Time after which an unused transactional ID expires.",
	})

	ZooKeeperMaxBytes = broker(Definition{
		Name: ZooKeeperMaxBytesKey,
		Type: Int, Default: "268435456", Valid: Within(1<<20, math.MaxInt32),
		ClusterWide: true,
		Help:        "Memory limit for znodes created by clients. Beyond it, writes to the largest subtrees are rejected.",
	})

	ZooKeeperMaxClientCnxns = broker(Definition{
		Name: ZooKeeperMaxClientCnxnsKey,
		Type: Int, Default: "0", Valid: Within(0, math.MaxInt32),
		Help: "Maximum number of ZooKeeper connections from one IP address (maxClientCnxns). 0 means half of the port's capacity.",
	})
)
