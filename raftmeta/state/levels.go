package state

const (
	// MinLevel and MaxLevel (level.go) are the feature levels whose entries this build can apply.
	MinLevel = 1
	// MinServedLevel is the lowest feature level at which a node registers and serves clients. Code outside
	// this package can rely on every feature up to that level.
	MinServedLevel = release09Level
	// TransactionsLevel enables transactions.
	TransactionsLevel = 2
	// StreamsLevel enables streams groups.
	StreamsLevel = 2
	// ShareLevel enables share groups.
	ShareLevel = 2
	// UnregisterLevel enables unregistering brokers.
	UnregisterLevel = 2
	// QuotasLevel enables quotas per user and client ID, and per IP address.
	QuotasLevel = 2
	// ClientMetricsLevel enables client metrics subscriptions.
	ClientMetricsLevel = 2
	// JudgedLevel makes znode writes name the ACL version that authorized them.
	JudgedLevel = 2
	// ReassignLevel enables partition reassignment.
	ReassignLevel = 2
	// PrincipalsLevel stores the principals of group members.
	PrincipalsLevel = 2
	// MultiLevel enables ZooKeeper's multi.
	MultiLevel = 2
	// TransientLevel enables container and TTL znodes.
	TransientLevel = 2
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
	// FetchSessionsLevel enables fetch sessions for clients.
	FetchSessionsLevel = 2
	// NearbyLevel enables fetching from a follower in the consumer's rack.
	NearbyLevel = 2
	// AddressesLevel forbids two live brokers to advertise the same address.
	AddressesLevel = 2
	// CounterLevel enables raising the counter of sequential znodes.
	CounterLevel = 2
	// DirsLevel tracks the log directory of each replica.
	DirsLevel = 2
	// SuccessionLevel refuses a registration that a later one has overtaken.
	SuccessionLevel = 3
	// StagedOrderLevel orders transactional offsets by when they were sent, and rejects those sent
	// after the transaction ended.
	StagedOrderLevel = 3
	// FormerLevel forgets a producer's former epoch when a transaction ends in the present one.
	FormerLevel = 3
	// DismissLevel removes unregistered nodes from the Raft configuration. A leader on an older
	// build would not re-add them.
	DismissLevel = 3
	// RecoveriesLevel records each `cluster recover`.
	RecoveriesLevel = 4
	// KeptStatLevel keeps the Stat of a topic or configuration with the result of its write, and so
	// in snapshots.
	KeptStatLevel = 4
	// TopicVersionLevel checks a topic znode's expected version at apply time, not only when the
	// write is planned.
	TopicVersionLevel = 4
	// SessionVerifierLevel stores verifiers instead of ZooKeeper session passwords. Older builds
	// would compare them with the passwords.
	SessionVerifierLevel = 4
	// SessionAgeLevel adds the age of ZooKeeper session activity to broker heartbeats.
	SessionAgeLevel = 4
	// CommitterLevel stores the ClientKey of a ZooKeeper-based consumer's ID in Offset.By.
	CommitterLevel = 4
	// WriterLevel enables Znode.Writer.
	WriterLevel = 4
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
	// DirectorySessionsLevel lets a follower keep one fetch session for each of its log directories. Nothing
	// is stored, so it suffices that the leader's build supports this level.
	DirectorySessionsLevel = release06Level
	// release09Level enables every change of the metadata and of stored formats that version 0.8.0
	// cannot read. Code compares with a constant that names the feature and has this value.
	release09Level = 11
	// release011Level enables every change of the metadata and of stored formats that version 0.10.0
	// cannot read. Code compares with a constant that names the feature and has this value.
	release011Level = 12
	newestLevel     = release011Level
)
