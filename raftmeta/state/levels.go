package state

const (
	// MinLevel and MaxLevel (level.go) are the feature levels whose entries this build can apply.
	MinLevel = 1
	// MinServedLevel is the lowest feature level at which a node registers and serves clients. Code outside
	// this package can rely on every feature up to that level.
	MinServedLevel = release09Level
	// TransactionsLevel enables transactions.
	TransactionsLevel = 2
	// QuotasLevel enables quotas per user and client ID, and per IP address.
	QuotasLevel = 2
	// ClientMetricsLevel enables client metrics subscriptions.
	ClientMetricsLevel = 2
	// ZnodeQuotasLevel enables usage tracking in /zookeeper/quota, and adds ServersPath.
	ZnodeQuotasLevel = 2
	// EligibleLevel enables eligible leader replicas.
	EligibleLevel = 2
	// PartsLevel enables commands that span several entries.
	PartsLevel = 2
	// BegunLevel makes an uncleanly elected leader report when it begins serving.
	BegunLevel = 2
	// UnsureLevel enables Partition.Unsure.
	UnsureLevel = 2
	// DeletedLevel keeps tombstones of deleted topics.
	DeletedLevel = 2
	// AddressesLevel forbids two live brokers to advertise the same address.
	AddressesLevel = 2
	// SuccessionLevel refuses a registration that a later one has overtaken.
	SuccessionLevel = 3
	// StagedOrderLevel orders transactional offsets by when they were sent, and rejects those sent
	// after the transaction ended.
	StagedOrderLevel = 3
	// FormerLevel forgets a producer's former epoch when a transaction ends in the present one.
	FormerLevel = 3
	// RecoveriesLevel records each `cluster recover`.
	RecoveriesLevel = 4
	// KeptStatLevel keeps the Stat of a topic or configuration with the result of its write, and so
	// in snapshots.
	KeptStatLevel = 4
	// CommitterLevel stores the ClientKey of a ZooKeeper-based consumer's ID in Offset.By.
	CommitterLevel = 4
	// RisingEpochsLevel gives each registration a broker epoch above all earlier ones.
	RisingEpochsLevel = 5
	// Release02Level enables every change of the metadata and of stored formats that version 0.1.0
	// cannot read.
	Release02Level = 6
	// Release03Level enables every change of the metadata and of stored formats that version 0.2.0
	// cannot read.
	Release03Level = 7
	// Release04Level enables every change of the metadata and of stored formats that version 0.3.0
	// cannot read.
	Release04Level = 8
	// Release05Level enables every change of the metadata and of stored formats that version 0.4.0
	// cannot read.
	Release05Level = 9
	// release06Level enables every change of the metadata and of stored formats that version 0.5.0
	// cannot read. Code compares with a constant that names the feature and has this value.
	release06Level = 10
	// release09Level enables every change of the metadata and of stored formats that version 0.8.0
	// cannot read. Code compares with a constant that names the feature and has this value.
	release09Level = 11
	// release011Level enables every change of the metadata and of stored formats that version 0.10.0
	// cannot read. Code compares with a constant that names the feature and has this value.
	release011Level = 12
	// release012Level enables every change of the metadata and of stored formats that version 0.11.0
	// cannot read. Code compares with a constant that names the feature and has this value.
	release012Level = 13
	newestLevel     = release012Level
)

// The rules that changed at levels 6 to 9.
const (
	// MirrorsLevel enables mirrors.
	MirrorsLevel = Release02Level
	// ControllerOnlyNodesLevel enables process.roles=controller.
	ControllerOnlyNodesLevel = Release02Level
	// ListenerDetailsLevel publishes the security protocols of a broker's listeners, and changes of its rack.
	ListenerDetailsLevel = Release02Level
	// BoltStableStoreLevel keeps Raft's term and vote in raft-boltdb.
	BoltStableStoreLevel = Release02Level
	// PipelinedWritesLevel lets pipelined znode writes share a command.
	PipelinedWritesLevel = Release02Level
	// FreeOffsetZnodesLevel lets an offset znode hold any data.
	FreeOffsetZnodesLevel = Release02Level
	// InternalTopicZnodesLevel gives internal topics their znodes.
	InternalTopicZnodesLevel = Release02Level
	// MirrorRecopyLevel lets a mirror copy a promoted and deleted topic again.
	MirrorRecopyLevel = Release03Level
	// ObjectStorageLevel enables backups and tiered topics.
	ObjectStorageLevel = Release03Level
	// UndeleteLevel keeps deleted topics in the metadata for their delete delay.
	UndeleteLevel = Release03Level
	// ElectionRecordsLevel records the epochs of unclean elections, recoveries and promotions.
	ElectionRecordsLevel = Release03Level
	// PlainClaimsLevel ends reservations, and gives unknown client libraries ZooKeeper's behavior.
	PlainClaimsLevel = Release03Level
	// DecisionIndexLevel records the entry that ended a transaction.
	DecisionIndexLevel = Release03Level
	// RestoreGapsLevel lets a restore skip corrupt objects.
	RestoreGapsLevel = Release04Level
	// TierRecoveryLevel finds tiered records that recovered metadata has forgotten.
	TierRecoveryLevel = Release04Level
	// BackupExclusionLevel enables backup.enable=false.
	BackupExclusionLevel = Release04Level
	// UnrelatedConsumersLevel lets members restrict only the topics that they consume.
	UnrelatedConsumersLevel = Release04Level
	// MemberViewsLevel gives each ZooKeeper-based consumer its own view of its group.
	MemberViewsLevel = Release04Level
	// DemotionLevel enables the demotion of slow brokers.
	DemotionLevel = Release04Level
	// LastingBrokerZnodesLevel keeps a broker's znode during a quick restart.
	LastingBrokerZnodesLevel = Release04Level
	// OffsetStepsLevel deletes and restores a topic's offsets in steps.
	OffsetStepsLevel = Release04Level
	// KeptMarkersLevel keeps the outcomes of transactions with a deleted topic.
	KeptMarkersLevel = Release04Level
	// PendingOffsetsLevel protects the partitions with pending transactional offsets from deletions.
	PendingOffsetsLevel = Release04Level
	// OffsetStoresLevel records in which of Kafka's two stores an offset would be.
	OffsetStoresLevel = Release04Level
	// CheckedCleanupLevel records when groups and znodes were last used, and checks that again when they are cleaned up.
	CheckedCleanupLevel = Release05Level
	// DeletedTopicBoundLevel lets the controller release deleted topics beyond their bound.
	DeletedTopicBoundLevel = Release05Level
	// SeparateOffsetRecordsLevel keeps the record of each of Kafka's stores when the other changes.
	SeparateOffsetRecordsLevel = Release05Level
	// InferredRecreationLevel is the only level at which an offset 0 without a committer is taken for the
	// sign of a recreated topic. A tool's write looks the same.
	InferredRecreationLevel = Release05Level
)

// ReadLeaseLevel lets the Raft leader serve reads on a lease, because every successor waits for its end.
const ReadLeaseLevel = release012Level
