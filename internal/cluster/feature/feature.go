// Package feature names the feature level at which each feature of 0.2.0 to 0.5.0 begins, so that a
// comparison of levels says what it decides. raftmeta/state names those of the other levels.
package feature

// The features of 0.2.0.
const (
	// Mirrors enables mirrors.
	Mirrors = 6
	// ControllerOnlyNodes enables process.roles=controller.
	ControllerOnlyNodes = 6
	// ListenerDetails publishes the security protocols of a broker's listeners, and changes of its rack.
	ListenerDetails = 6
	// BoltStableStore keeps Raft's term and vote in raft-boltdb.
	BoltStableStore = 6
	// PipelinedWrites lets pipelined znode writes share a command.
	PipelinedWrites = 6
	// FreeOffsetZnodes lets an offset znode hold any data.
	FreeOffsetZnodes = 6
	// InternalTopicZnodes gives internal topics their znodes.
	InternalTopicZnodes = 6
)

// The features of 0.3.0.
const (
	// Journal enables the commit journal.
	Journal = 7
	// OverlappedFetches lets a follower fetch during its sync.
	OverlappedFetches = 7
	// MirrorSecrets encrypts the credentials of mirrors, and lets them refer to config providers.
	MirrorSecrets = 7
	// MirrorRecopy lets a mirror copy a promoted and deleted topic again.
	MirrorRecopy = 7
	// MirrorCheckpoints enables consistent failovers of mirrors.
	MirrorCheckpoints = 7
	// ObjectStorage enables backups and tiered topics.
	ObjectStorage = 7
	// Undelete keeps deleted topics in the metadata for their delete delay.
	Undelete = 7
	// ElectionRecords records the epochs of unclean elections, recoveries and promotions.
	ElectionRecords = 7
	// LowerOffsets lowers the offsets that are beyond a truncated log with one command.
	LowerOffsets = 7
	// PlainClaims ends reservations, and gives unknown client libraries ZooKeeper's behavior.
	PlainClaims = 7
	// DecisionIndex records the entry that ended a transaction.
	DecisionIndex = 7
)

// The features of 0.4.0.
const (
	// RestoreGaps lets a restore skip corrupt objects.
	RestoreGaps = 8
	// LossRecords records lost records until an operator accepts the loss.
	LossRecords = 8
	// TierRecovery finds tiered records that recovered metadata has forgotten.
	TierRecovery = 8
	// BackupExclusion enables backup.enable=false.
	BackupExclusion = 8
	// LiteralDefaultQuota allows a quota for the literal name of the default entity.
	LiteralDefaultQuota = 8
	// MirrorOAuth lets mirrors request OAuth tokens.
	MirrorOAuth = 8
	// UnrelatedConsumers lets members restrict only the topics that they consume.
	UnrelatedConsumers = 8
	// MemberViews gives each ZooKeeper-based consumer its own view of its group.
	MemberViews = 8
	// Demotion enables the demotion of slow brokers.
	Demotion = 8
	// LastingBrokerZnodes keeps a broker's znode during a quick restart.
	LastingBrokerZnodes = 8
	// OffsetSteps deletes and restores a topic's offsets in steps.
	OffsetSteps = 8
	// KeptMarkers keeps the outcomes of transactions with a deleted topic.
	KeptMarkers = 8
	// PendingOffsets protects the partitions with pending transactional offsets from deletions.
	PendingOffsets = 8
	// OffsetStores records in which of Kafka's two stores an offset would be.
	OffsetStores = 8
	// DynamicLimits makes the shared limits and some other broker settings dynamic.
	DynamicLimits = 8
)

// The features of 0.5.0.
const (
	// EscapedACLs allows ACLs whose names need escaping in a znode.
	EscapedACLs = 9
	// CheckedCleanup records when groups and znodes were last used, and checks that again when they are cleaned up.
	CheckedCleanup = 9
	// DeletedTopicBound lets the controller release deleted topics beyond their bound.
	DeletedTopicBound = 9
	// SeparateOffsetRecords keeps the record of each of Kafka's stores when the other changes.
	SeparateOffsetRecords = 9
	// InferredRecreation is the only level at which an offset 0 without a committer is taken for the
	// sign of a recreated topic. A tool's write looks the same.
	InferredRecreation = 9
)

// The features that follow 0.8.0.
const (
	// DerivedPasswords lets a ZooKeeper session have the password that ZooKeeper would give it.
	DerivedPasswords = 11
	// ZnodeRoots records through which chroot a top-level znode was created.
	ZnodeRoots = 11
)
