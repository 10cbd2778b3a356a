package setting

import "math"

// MaxBatchBytes is the largest batch that a topic can be configured to accept.
const MaxBatchBytes = 100 << 20

const (
	noCopyLag       = NoEffect + "Backup and tiering share their objects, so uploads are never delayed."
	removedInKafka4 = "Removed in Kafka 4.0."
)

// The topic settings.
var (
	BackupEnable = topic(Definition{
		Name: "backup.enable",
		Type: Boolean, Default: "true", Valid: boolean,
		Help: "Includes the topic's records in the backup. If false, a cluster restore creates the topic empty. Specific to barnabas.",
	})

	CleanupPolicy = topic(Definition{
		Name: "cleanup.policy", Broker: "log.cleanup.policy", Since: "0.8.2",
		Type: List, Default: "delete", Valid: ListOf("compact", "delete"),
		Help: "Whether old records are deleted, compacted or both. An empty list retains all records.",
		File: File{
			Help:  "Default cleanup policy of topics: delete, compact, or both.",
			Kafka: "An empty list is refused.",
		},
	})

	CompressionGzipLevel = topic(Definition{
		Name: "compression.gzip.level", Broker: "compression.gzip.level", Since: "3.8",
		Type: Int, Default: "-1", Valid: gzipLevel,
		Help: "Compression level used when compression.type is gzip. -1 selects the codec's default.",
		File: File{
			Help: "Compression level when compression.type is gzip: 1 to 9, or -1 for the codec's default.",
		},
	})

	CompressionLZ4Level = topic(Definition{
		Name: "compression.lz4.level", Broker: "compression.lz4.level", Since: "3.8",
		Type: Int, Default: "9", Valid: Within(1, 17),
		Help:  "Compression level used when compression.type is lz4. 9 selects the fast compressor. Levels 1 to 8 are equal, and so are 12 to 17.",
		Kafka: "Levels other than 9 map to nine encoder levels.",
		File: File{
			Help: "Compression level when compression.type is lz4.",
		},
	})

	CompressionType = topic(Definition{
		Name: "compression.type", Broker: "compression.type", Since: "0.9",
		Type: String, Default: "producer", Valid: oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
		Help:  "Codec of stored batches. The leader recompresses batches that arrive with another codec, unless the value is producer.",
		Kafka: "Fetch v0 to v3 can read a `zstd` topic.",
		File: File{
			Valid: new(oneOf("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd")),
			Help:  "Default codec of stored batches. producer keeps the codec that the producer used.",
		},
	})

	CompressionZstdLevel = topic(Definition{
		Name: "compression.zstd.level", Broker: "compression.zstd.level", Since: "3.8",
		Type: Int, Default: "3", Valid: Within(-131072, 22),
		Help:  "Compression level used when compression.type is zstd.",
		Kafka: "Four encoder levels: up to 2, 3 to 5, 6 to 9, and 10 or more. 0 means 3.",
		File: File{
			Help: "Compression level when compression.type is zstd.",
		},
	})

	DeleteRetentionMs = topic(Definition{
		Name: "delete.retention.ms", Broker: "log.cleaner.delete.retention.ms", Since: "0.8.2",
		Type: Long, Default: "86400000", Valid: atLeast(0),
		Help: "How long a compacted topic retains tombstones.",
		File: File{Help: "Time that tombstones remain readable after compaction."},
	})

	ErrorsDeadLetterQueueGroupEnable = topic(Definition{
		Name: "errors.deadletterqueue.group.enable",
		Type: Boolean, Default: "false", Valid: boolean,
		Help: NoEffect + "Share groups have no dead-letter queues.",
	})

	FileDeleteDelayMs = topic(Definition{
		Name: "file.delete.delay.ms", Broker: "log.segment.delete.delay.ms", Since: "0.8.2",
		Type: Long, Default: "0", Valid: atLeast(0),
		Help:  "Delay before an expired segment, or the deleted topic, is removed from disk. The topic can be undeleted meanwhile.",
		Kafka: "Kafka's default is 60000.",
		File:  File{Help: "Time for which deleted segments and topics stay on disk. A topic can be undeleted meanwhile."},
	})

	FlushMessages = topic(Definition{
		Name: "flush.messages", Broker: "log.flush.interval.messages", Since: "0.8.2",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(1),
		Help: "Number of unsynced records at which a replica syncs its log before it acknowledges a write, whatever acks and flush.on.ack are.",
		File: File{Lenient: true},
	})

	FlushMs = topic(Definition{
		Name: "flush.ms", Broker: "log.flush.interval.ms", Since: "0.8.2",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(0),
		Help:  "Longest time for which a replica leaves a record unsynced. With flush.on.ack=true, every record is synced immediately.",
		Kafka: "Needs no `log.flush.scheduler.interval.ms`.",
		File:  File{NoDefault: true, Lenient: true},
	})

	FollowerReplicationThrottledReplicas = topic(Definition{
		Name: "follower.replication.throttled.replicas", Since: "0.10.1",
		Type: List, Valid: throttled,
		Help: "Followers that are limited to follower.replication.throttled.rate while out of sync.",
	})

	IndexIntervalBytes = topic(Definition{
		Name: "index.interval.bytes", Broker: "log.index.interval.bytes", Since: "0.8.2",
		Type: Int, Default: "4096", Valid: Within(0, math.MaxInt32),
		Help: "Amount of log data between index entries.",
		File: File{Help: "Amount of log data between offset index entries."},
	})

	LeaderReplicationThrottledReplicas = topic(Definition{
		Name: "leader.replication.throttled.replicas", Since: "0.10.1",
		Type: List, Valid: throttled,
		Help: "Leaders that serve out-of-sync followers at no more than leader.replication.throttled.rate.",
	})

	LocalRetentionBytes = topic(Definition{
		Name: "local.retention.bytes", Broker: "log.local.retention.bytes", Since: "3.0",
		Type: Long, Default: "-2", Valid: atLeast(-2),
		Help: "Local size of a tiered partition above which uploaded segments are evicted. -2 means retention.bytes, and -1 no limit.",
		File: File{
			Help: "Local size of a tiered partition above which uploaded segments are deleted from local disks; -1 means no limit, and -2 uses the topic's retention.bytes.",
		},
	})

	LocalRetentionMs = topic(Definition{
		Name: "local.retention.ms", Broker: "log.local.retention.ms", Since: "3.0",
		Type: Long, Default: "-2", Valid: atLeast(-2),
		Help: "Age after which the uploaded segments of a tiered topic are evicted. -2 means retention.ms, and -1 no limit.",
		File: File{
			Help: "Age at which uploaded segments of a tiered topic are deleted from local disks; -1 means no limit, and -2 uses the topic's retention.ms.",
		},
	})

	MaxCompactionLagMs = topic(Definition{
		Name: "max.compaction.lag.ms", Broker: "log.cleaner.max.compaction.lag.ms", Since: "2.3",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(1),
		Help: "Maximum time before a record becomes eligible for compaction.",
		File: File{
			Clamp: true,
			Help:  "Maximum time that a closed segment remains ineligible for compaction.",
		},
	})

	MaxDecompressedMessageBytes = topic(Definition{
		Name: "max.decompressed.message.bytes", Broker: "max.decompressed.message.bytes",
		Type: Int, Default: "2147483639", Valid: Within(1, 2147483639),
		StoredMax: math.MaxInt32,
		Help:      "Maximum size of one record in a compressed batch, after decompression.",
		Kafka:     "Checked only on produce. A whole batch is limited to 100 MiB decompressed.",
		File: File{
			Help: "Maximum size of a record after decompression.",
		},
	})

	MaxMessageBytes = topic(Definition{
		Name: "max.message.bytes", Broker: "message.max.bytes", Since: "0.8.2",
		Type: Int, Default: "1048588", Valid: Within(0, MaxBatchBytes),
		StoredMax: math.MaxInt32, // earlier builds accepted more; partitions cap it
		Help:      "Maximum size of a record batch, both as produced and after recompression.",
		Kafka:     "Kafka accepts values above 100 MiB.",
		File: File{
			Clamp: true,
			Help:  "Maximum size of a record batch.",
		},
	})

	MessageDownconversionEnable = topic(Definition{
		Name: "message.downconversion.enable", Broker: "log.message.downconversion.enable", Since: "2.0",
		Type: Boolean, Default: "true", Valid: boolean,
		Help:  "Serves consumers that need an older message format than message.format.version. If false, they get UNSUPPORTED_VERSION.",
		Kafka: removedInKafka4,
		File:  File{Lenient: true},
	})

	MessageFormatVersion = topic(Definition{
		Name: "message.format.version", Broker: "log.message.format.version", Since: "0.10.0",
		Type: String, Default: "3.0-IV1", Valid: Anything,
		Help: "With a version before 0.10.1, retention and the compaction lag also count from the last write to a segment. " +
			"With one before 0.10.0, Fetch v2 returns message format 0, which has no timestamps. " +
			"With one before 0.11, retention.bytes counts records at their size in that format. " +
			"Batches are always stored in message format 2.",
		Kafka: removedInKafka4,
		File:  File{NoDefault: true},
	})

	MessageTimestampAfterMaxMs = topic(Definition{
		Name: "message.timestamp.after.max.ms", Broker: "log.message.timestamp.after.max.ms", Since: "3.6",
		Type: Long, Default: "3600000", Valid: atLeast(0),
		Fallback: MessageTimestampDifferenceMaxMs,
		Help:     "How far a record's timestamp may be ahead of the broker's clock.",
		File:     File{Help: "Maximum time by which a record's timestamp may be ahead of the broker's clock."},
	})

	MessageTimestampBeforeMaxMs = topic(Definition{
		Name: "message.timestamp.before.max.ms", Broker: "log.message.timestamp.before.max.ms", Since: "3.6",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(0),
		Fallback: MessageTimestampDifferenceMaxMs,
		Help:     "How far a record's timestamp may be behind the broker's clock.",
		File:     File{Help: "Maximum time by which a record's timestamp may precede the broker's clock."},
	})

	MessageTimestampDifferenceMaxMs = topic(Definition{
		Name: "message.timestamp.difference.max.ms", Broker: "log.message.timestamp.difference.max.ms", Since: "0.10.0",
		Type: Long, Default: "9223372036854775807", Valid: atLeast(0),
		Help:  "How far a record's timestamp may differ from the broker's clock. The before and after limits take precedence.",
		Kafka: removedInKafka4,
		File: File{
			NoDefault: true,
			Help:      "Default for both log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms.",
		},
	})

	MessageTimestampType = topic(Definition{
		Name: "message.timestamp.type", Broker: "log.message.timestamp.type", Since: "0.10.0",
		Type: String, Default: "CreateTime", Valid: oneOf("CreateTime", "LogAppendTime"),
		Help: "Whether records carry the producer's timestamp or the broker's append time.",
		File: File{Help: "Source of record timestamps: CreateTime (the producer) or LogAppendTime (the broker)."},
	})

	MinCleanableDirtyRatio = topic(Definition{
		Name: "min.cleanable.dirty.ratio", Broker: "log.cleaner.min.cleanable.ratio", Since: "0.8.2",
		Type: Double, Default: "0.5", Valid: fraction,
		Help: "Fraction of uncompacted bytes at which a log is compacted.",
		File: File{Help: "Fraction of a log that must be uncompacted before compaction starts."},
	})

	MinCompactionLagMs = topic(Definition{
		Name: "min.compaction.lag.ms", Broker: "log.cleaner.min.compaction.lag.ms", Since: "0.10.1",
		Type: Long, Default: "0", Valid: atLeast(0),
		Help: "Minimum time before a record can be compacted.",
		File: File{Help: "Minimum age of a record before it can be compacted."},
	})

	MinInSyncReplicas = topic(Definition{
		Name: "min.insync.replicas", Broker: "min.insync.replicas", Since: "0.8.2",
		Type: Int, Valid: Within(1, math.MaxInt32),
		Help:  "Minimum number of in-sync replicas for a write with acks=all. If unset, each topic requires half its replication factor, rounded up.",
		Kafka: "Kafka's default is 1.",
		File: File{
			Formula: "(replicas+1)/2", Valid: new(Within(1, 32767)),
			Help: "Minimum number of in-sync replicas for an acks=all write to succeed.",
		},
	})

	Preallocate = topic(Definition{
		Name: "preallocate", Broker: "log.preallocate", Since: "0.9",
		Type: Boolean, Default: "false", Valid: boolean,
		Help: NoEffect + "Segment files grow as they are written.",
	})

	RemoteCopyLagBytes = topic(Definition{
		Name: "remote.copy.lag.bytes", Broker: "log.remote.copy.lag.bytes",
		Type: Long, Default: "-1", Valid: atLeast(-1),
		Help: noCopyLag,
	})

	RemoteCopyLagMs = topic(Definition{
		Name: "remote.copy.lag.ms", Broker: "log.remote.copy.lag.ms",
		Type: Long, Default: "0", Valid: atLeast(-1),
		Help: noCopyLag,
	})

	RemoteLogCopyDisable = topic(Definition{
		Name: "remote.log.copy.disable", Since: "3.9",
		Type: Boolean, Default: "false", Valid: boolean,
		Help:  "Stops tiering new records. Those in object storage remain readable.",
		Kafka: "The backup continues.",
	})

	RemoteLogDeleteOnDisable = topic(Definition{
		Name: "remote.log.delete.on.disable", Since: "3.9",
		Type: Boolean, Default: "false", Valid: boolean,
		Help: "Allows remote.storage.enable to be turned off, which deletes the records that are only in object storage.",
	})

	RemoteStorageEnable = topic(Definition{
		Name: "remote.storage.enable", Since: "3.0",
		Type: Boolean, Default: "false", Valid: boolean,
		Help: "Keeps records beyond the local retention in object storage. Requires object.storage.url.",
	})

	RetentionBytes = topic(Definition{
		Name: "retention.bytes", Broker: "log.retention.bytes", Since: "0.8.2",
		Type: Long, Default: "-1", Valid: atLeast(-1),
		NegativeIsUnlimited: true,
		Help:                "Partition size above which the oldest segments are deleted. -1 means no limit.",
		Kafka:               "Other negative values are stored as -1.",
		File: File{
			Clamp: true,
			Help:  "Partition size above which the oldest segments are deleted; -1 means no limit.",
		},
	})

	RetentionMs = topic(Definition{
		Name: "retention.ms", Broker: "log.retention.ms", Since: "0.8.2",
		Type: Long, Default: "604800000", Valid: atLeast(-1),
		Help: "Age after which segments are deleted. -1 means no limit.",
		File: File{
			Clamp: true,
			Help:  "Age at which log segments are deleted; -1 means no limit. Overrides log.retention.minutes and log.retention.hours.",
			Coarser: []Synonym{
				{"log.retention.minutes", "Age at which log segments are deleted, if log.retention.ms is unset; -1 means no limit."},
				{"log.retention.hours", "Age at which log segments are deleted, if log.retention.ms and log.retention.minutes are unset; -1 means no limit."},
			},
		},
	})

	SegmentBytes = topic(Definition{
		Name: "segment.bytes", Broker: "log.segment.bytes", Since: "0.8.2",
		Type: Int, Default: "1073741824", Valid: Within(14, math.MaxInt32),
		Help:  "Size at which a new segment is rolled.",
		Kafka: "Kafka's minimum is 1048576.",
		File:  File{Help: "Size at which a new log segment is started."},
	})

	SegmentIndexBytes = topic(Definition{
		Name: "segment.index.bytes", Broker: "log.index.size.max.bytes", Since: "0.8.2",
		Type: Int, Default: "10485760", Valid: Within(4, math.MaxInt32),
		Help:  "Size of the offset index, at 8 bytes per entry, at which a new segment is rolled.",
		Kafka: "Indexes are not preallocated, and the time index has no limit of its own.",
		File:  File{Lenient: true},
	})

	SegmentJitterMs = topic(Definition{
		Name: "segment.jitter.ms", Broker: "log.roll.jitter.ms", Since: "0.8.2",
		Type: Long, Default: "0", Valid: atLeast(0),
		Help: "Maximum random time subtracted from segment.ms. 0 selects a tenth of segment.ms, at most a minute; 1 disables jitter.",
		File: File{
			Help: "Maximum random jitter of the segment roll time. Overrides log.roll.jitter.hours.",
			Coarser: []Synonym{
				{"log.roll.jitter.hours", "Maximum random jitter of the segment roll time, if log.roll.jitter.ms is unset."},
			},
		},
	})

	SegmentMs = topic(Definition{
		Name: "segment.ms", Broker: "log.roll.ms", Since: "0.8.2",
		Type: Long, Default: "604800000", Valid: atLeast(1),
		Help: "Age at which a new segment is rolled.",
		File: File{
			Help: "Age at which a new log segment is started. Overrides log.roll.hours.",
			Coarser: []Synonym{
				{"log.roll.hours", "Age at which a new log segment is started, if log.roll.ms is unset."},
			},
		},
	})

	UncleanLeaderElectionEnable = topic(Definition{
		Name: "unclean.leader.election.enable", Broker: "unclean.leader.election.enable", Since: "0.8.2",
		Type: Boolean, Default: "false", Valid: boolean,
		Help: "Allow an out-of-sync replica to become leader when no in-sync replica is available. " +
			"This can lose committed records. " +
			"A dynamic value for one broker decides whether that broker's replicas may be elected.",
		Kafka: "Kafka uses the controller's per-broker value.",
		File:  File{Help: "Elect an out-of-sync replica when no in-sync replica is available. This can lose committed records."},
	})
)
