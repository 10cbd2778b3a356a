// Package config turns the keys of Kafka's server.properties into the typed configuration of one
// barnabas node.
//
// Package configload merges the file, the environment and flags, in rising precedence, into one map.
// Parse validates it against the key table in keys.go and returns a Config, or Faults with every
// error at once. An unsupported setting that affects security or retention is an error too. Any
// other key that is ignored or clamped is returned as a Note. A spec declares
// one key's syntax, default and range.
//
// Most files add methods to parser (parse.go). p.given has the text of the keys that are set, and p.has tests
// for one. p.ints, p.numbers and p.lists have the given or default values, with booleans as 0 or 1 and durations
// in nanoseconds. p.fault records an error, and p.note a warning.
//
// A node has Kafka listeners, a cluster (inter-node) port, a ZooKeeper port and an HTTP admin port. A
// controller-only node holds no partitions and opens no Kafka listener. A migrated node has replaced a Kafka
// broker or ZooKeeper server in place.
//
// Parsing reads no file, environment or clock, and is safe for concurrent use.
package config

import (
	"net"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config/objectstore"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// Unlimited is the value of a size or age that is not limited (-1 in the file).
const Unlimited = -1

// LeaderSpread configures automatic preferred leader election (leader.imbalance.*). Every is 0 if
// auto.leader.rebalance.enable is false.
type LeaderSpread struct {
	Every   time.Duration
	Percent int
}

// Config is a node's validated configuration, built by Parse. It is read-only once the node runs.
type Config struct {
	// Version is the build version reported to peers. The caller sets it after Parse.
	Version string
	// File is the absolute path of the configuration file, or empty. The caller sets it after Parse.
	File string
	// InitialLevel is the feature level of a cluster that this node creates, or 0 for the highest. The
	// caller sets it after Parse.
	InitialLevel uint32
	// ImitatedLevel, unless 0, lets a test's node stand in for an earlier release that serves every feature
	// level up to this one. The caller sets it after Parse.
	ImitatedLevel uint32
	// NodeID is the requested broker ID; id.NoBroker lets the cluster assign one.
	NodeID id.BrokerID
	// ControllerOnly is process.roles=controller: the node holds no partitions and opens no Kafka listener.
	ControllerOnly bool
	// ClusterID is the preconfigured cluster ID, or empty.
	ClusterID string
	// DirectoryID is the preconfigured ID of the data directory. If empty, the node generates one.
	DirectoryID id.DirectoryID
	// Voters are the initial Raft voters. Without any, a new node uses Join or awaits `cluster
	// init`.
	Voters []Voter
	// Init makes a node that belongs to no cluster initialize one (server --init). It must not be
	// combined with Voters or Join.
	Init bool
	// InitWithoutCertificates makes a cluster that this node initializes accept nodes without a join
	// token, unless Secret or Certificate is set.
	InitWithoutCertificates bool
	// Join holds cluster addresses (host:port) of nodes to join through.
	Join []string
	// Token is the join token with which the node requests its cluster certificate.
	Token string
	// Secret is the shared secret from which the initial nodes derive the cluster's CA.
	Secret string
	// Certificate is an operator-managed PEM file for the inter-node port. If empty, the cluster
	// issues its own certificates.
	Certificate string
	// Rack is broker.rack.
	Rack string
	// LeaderSpread controls when leadership returns to preferred replicas.
	LeaderSpread LeaderSpread
	// VoterReplaceAfter is how long a voter may be down before it is replaced; 0 means never.
	VoterReplaceAfter time.Duration
	// SnapshotBytes is the minimum growth of the metadata log between snapshots.
	SnapshotBytes int64
	// Replace declares the directory that had NodeID, or this node's address, permanently lost.
	Replace bool
	// AllowDifferentSettings lets a new node join with laxer security or retention than the others.
	AllowDifferentSettings bool
	// Maintenance keeps the node from opening its data, so that offline commands can use it.
	Maintenance bool
	// InitialUser is the SCRAM user to create if the cluster has none, or empty. Its password is
	// the first line of InitialPasswordFile.
	InitialUser, InitialPasswordFile string
	// DataDirs is log.dirs, never empty. The first also holds the node's identity and metadata log.
	DataDirs []string

	// Listeners are the Kafka listeners to bind, and Advertised those published to clients, in the
	// same order. Neither is empty.
	Listeners  []Listener
	Advertised []Listener
	// InterBrokerListener is inter.broker.listener.name, or else the name of the first of Advertised.
	InterBrokerListener string
	// ClusterListen and ClusterAdvertise are host:port of the port between nodes.
	ClusterListen, ClusterAdvertise string
	// ZooKeeperListen and AdminListen are host:port; empty when the port is switched off (port -1).
	ZooKeeperListen, AdminListen string
	// Console enables the web console on the admin port.
	Console bool
	// ConsoleHosts are additional host names under which browsers may open the console.
	ConsoleHosts []string
	// BrokersAdmitAnonymous is set on a controller-only node once a broker has reported a listener that needs
	// no credentials. No key sets it.
	BrokersAdmitAnonymous bool
	// ConsoleChanges is barnabas.console.changes, or nil if unset.
	ConsoleChanges *bool
	// ConsoleAnonymous is barnabas.console.anonymous.
	ConsoleAnonymous bool
	// Schemas (a directory) and SchemaRegistry (a URL) are the console's optional schema sources.
	Schemas, SchemaRegistry string
	// Authorizer is nil if authorization is disabled.
	Authorizer *Authorizer
	// ZooKeeperTLS and AdminTLS enable TLS on those ports, which also accept plaintext. They are
	// nil without a key store.
	ZooKeeperTLS, AdminTLS *tlsfiles.Config
	// ZooKeeperUsers maps the ZooKeeper port's SASL users to their passwords.
	ZooKeeperUsers map[string]string
	// ZooKeeperKerberos enables Kerberos authentication on the ZooKeeper port; nil disables it.
	ZooKeeperKerberos *kerberos.Config
	// ZooKeeperChroots are aliases of the root znode, such as /kafka. They are sorted and exclude
	// "/".
	ZooKeeperChroots []string
	// ZooKeeperWords is 4lw.commands.whitelist.
	ZooKeeperWords []string
	// ZooKeeperQuotas is zookeeper.enforceQuota.
	ZooKeeperQuotas bool
	// ZooKeeperPredictablePasswords makes a migrated node derive the password of a new session from its ID,
	// as ZooKeeper does, while a rollback is possible. Only such sessions survive a rollback.
	ZooKeeperPredictablePasswords bool
	// ZooKeeperSkipACL and ZooKeeperReadOnly are zookeeper.skipACL and readonlymode.enabled.
	ZooKeeperSkipACL, ZooKeeperReadOnly bool
	// ZooKeeperExistsSkipsACL means that zookeeper.exists.checks.acl is false.
	ZooKeeperExistsSkipsACL bool
	// ZooKeeperSuperDigest is the digest identity that bypasses znode ACLs.
	ZooKeeperSuperDigest string
	// ZooKeeperMaxBytes is zookeeper.max.bytes, the memory limit for all znodes together.
	ZooKeeperMaxBytes int
	// ZooKeeperSetACL is zookeeper.set.acl: only administrators may change Kafka's znodes outside
	// /consumers, or read credentials.
	ZooKeeperSetACL bool
	// ZooKeeperAdmins are the principals of those administrators; nil means every authenticated client.
	ZooKeeperAdmins []string
	// ZooKeeperRequireSASL refuses every request of a client that has not authenticated with SASL.
	ZooKeeperRequireSASL bool
	// ZooKeeperMinSession and ZooKeeperMaxSession bound the session timeout that a client is granted.
	ZooKeeperMinSession, ZooKeeperMaxSession time.Duration

	Topics  Topics
	Log     Log
	Network Network
	Quotas  Quotas
	Groups  Groups

	// ObjectStorage configures backup and tiering. It is nil without object.storage.url.
	ObjectStorage *objectstore.Settings

	// MemoryLimit is barnabas.memory.limit.bytes; 0 means the limit of the cgroup or machine.
	MemoryLimit int64
	// MetricsMaxPartitions is barnabas.metrics.max.partitions.
	MetricsMaxPartitions int
	// JMXExporter is barnabas.jmx.exporter.*.
	JMXExporter JMXExporter

	Failover     Failover
	Transactions Transactions
	Delegation   Delegation

	// Providers are the config.providers settings, by lower-case key, which resolve references in
	// the credentials of mirrors.
	Providers map[string]string
	// Notes are the warnings about given keys, one for each, sorted by key.
	Notes []Note
	// Settings are the effective values of all keys, sorted by name.
	Settings []Setting

	input *input // for WithDefaults
}

// Failover holds the timeouts that detect a failed node or disk.
type Failover struct {
	HeartbeatTimeout time.Duration // cluster.heartbeat.timeout.ms
	ElectionTimeout  time.Duration // cluster.election.timeout.ms
	SessionTimeout   time.Duration // broker.session.timeout.ms
	DiskStallTimeout time.Duration // disk.stall.timeout.ms
	WaitForLease     bool          // cluster.failover.wait.for.lease
	NoDemotion       bool          // slow.broker.demotion.enable=false
	MaxProbation     time.Duration // slow.broker.probation.max.ms
}

// Voter is one member of the first Raft configuration.
type Voter struct {
	Directory id.DirectoryID
	Address   string // host:port of its cluster port
}

// Listener is one Kafka endpoint.
type Listener struct {
	Name     string           // upper case, as in listeners=
	Protocol string           // a Kafka security protocol
	Host     string           // empty binds every interface; never empty in Advertised
	Port     int              // 0 to 65535; 0 lets the system choose
	TLS      *tlsfiles.Config // nil for plaintext
	SASL     *SASL            // nil without SASL
}

// SASL is a listener's SASL configuration.
type SASL struct {
	Mechanisms []string
	Passwords  map[string]string        // for PLAIN, by user
	Lifetimes  map[string]time.Duration // connections.max.reauth.ms, by mechanism; absent means no expiry
	Tokens     *Tokens                  // for OAUTHBEARER
	Kerberos   *kerberos.Config         // for GSSAPI
}

// Tokens configures the validation of OAuth tokens (sasl.oauthbearer.*).
type Tokens struct {
	Keys                         string         // jwks.endpoint.url: a file: or a URL
	Trust                        tlsfiles.Store // CAs for the JWKS endpoint; empty uses the system's
	Refresh, Backoff, MaxBackoff time.Duration  // jwks.endpoint.*
	Audiences                    []string       // expected.audience; nil: any
	Issuer                       string         // expected.issuer; empty: any
	Skew                         time.Duration  // clock.skew.seconds
	ScopeClaim, SubClaim         string         // scope.claim.name, sub.claim.name
}

// CheckCertificates loads all key stores, trust stores and keytabs, so that an invalid one fails at
// startup rather than on the first connection.
func (c Config) CheckCertificates() error {
	var faults Faults
	check := func(whose string, files *tlsfiles.Config) {
		if files == nil {
			return
		}
		if err := files.Check(); err != nil {
			faults = append(faults, whose+": "+err.Error())
		}
	}
	checkKeytab := func(whose string, k *kerberos.Config) {
		if k == nil {
			return
		}
		if err := k.Check(); err != nil {
			faults = append(faults, whose+": "+err.Error())
		}
	}
	for _, l := range c.Listeners {
		check("listener "+l.Name, l.TLS)
		if l.SASL != nil {
			checkKeytab("listener "+l.Name, l.SASL.Kerberos)
		}
	}
	checkKeytab("ZooKeeper port", c.ZooKeeperKerberos)
	check("ZooKeeper port", c.ZooKeeperTLS)
	check("admin port", c.AdminTLS)
	if faults == nil {
		return nil
	}
	return faults
}

// Authorizer holds the authorization settings that apply in addition to ACLs.
type Authorizer struct {
	SuperUsers []string
	Open       bool // allow.everyone.if.no.acl.found
}

// Address is host:port, for net.Listen and net.Dial.
func (l Listener) Address() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// String is Kafka's form NAME://host:port.
func (l Listener) String() string { return l.Name + "://" + l.Address() }

// Topics holds topic defaults and limits.
type Topics struct {
	Partitions    int32 // num.partitions
	MaxPartitions int32 // max.partitions, of the cluster
	// MaxMetadataBytes (max.metadata.bytes) limits offsets, groups, transactional IDs and configs.
	MaxMetadataBytes int
	Replication      int16 // default.replication.factor; 0: min(3, brokers)
	MinISR           int16 // min.insync.replicas; 0: (replication+1)/2
	AutoCreate       bool  // auto.create.topics.enable
	Delete           bool  // delete.topic.enable
	// UncleanElection is unclean.leader.election.enable.
	UncleanElection bool
	ReplicaLagMax   time.Duration // replica.lag.time.max.ms
	ReadBelowMinISR bool          // strict.min.isr.enable=false
}

// Log holds the broker's defaults for partition logs.
type Log struct {
	SegmentBytes       int           // log.segment.bytes
	RollAfter          time.Duration // log.roll.ms or .hours
	IndexIntervalBytes int           // log.index.interval.bytes
	MessageMaxBytes    int           // message.max.bytes: the largest batch accepted
	RetentionTime      time.Duration // log.retention.ms, .minutes or .hours; Unlimited
	RetentionBytes     int64         // log.retention.bytes per partition; Unlimited
	CleanupPolicy      string        // log.cleanup.policy
	Cleaner            Cleaner
	ScrubBytes         int64         // barnabas.scrub.bytes.per.second; 0: never
	RetentionCheck     time.Duration // log.retention.check.interval.ms
	DeleteDelay        time.Duration // log.segment.delete.delay.ms
	RollJitter         time.Duration // log.roll.jitter.ms or .hours
	TimestampBeforeMax time.Duration // log.message.timestamp.before.max.ms
	TimestampAfterMax  time.Duration // log.message.timestamp.after.max.ms
	LogAppendTime      bool          // log.message.timestamp.type
	ReadNearby         bool          // replica.selector.class
	FlushOnAck         bool          // flush.on.ack: acks=all waits for fsync

	// LocalRetentionMs and LocalRetentionBytes are log.local.retention.*, in Kafka's encoding: -1
	// is unlimited, and -2 selects the total retention.
	LocalRetentionMs, LocalRetentionBytes int64
}

// Cleaner configures log compaction (log.cleaner.*).
type Cleaner struct {
	Enable                      bool
	Threads                     int
	Every                       time.Duration // backoff.ms
	MemoryBytes                 int64         // dedupe.buffer.size
	BytesPerSecond, DirtyRatio  float64       // io.max.bytes.per.second, min.cleanable.ratio
	DeletesKept, MinLag, MaxLag time.Duration // delete.retention.ms, min. and max.compaction.lag.ms
}

// Network holds limits of the client ports.
type Network struct {
	SendBuffer, ReceiveBuffer int // socket.*.buffer.bytes; -1: the system's default
	RequestMaxBytes           int // socket.request.max.bytes: the largest frame accepted
	FetchMaxBytes             int // fetch.max.bytes per response to a consumer; the first batch is always returned
	ReplicaFetchMaxBytes      int // replica.fetch.max.bytes per partition; the first batch is always returned

	MaxConnections      int            // max.connections
	ListenerConnections map[string]int // listener.name.<name>.max.connections, by the listener's name
	MaxConnectionsPerIP int            // max.connections.per.ip
	PerIPOverrides      map[string]int // max.connections.per.ip.overrides, by host name or address
	MaxIdle             time.Duration  // connections.max.idle.ms
	RefusalDelay        time.Duration  // connection.failed.authentication.delay.ms
	SlowRequest         time.Duration  // barnabas.slow.request.ms
	ZooKeeperPerIP      int            // zookeeper.max.client.cnxns; 0 means half of the port's limit
}

// Quotas holds the quota sampling windows, and the rates of clients without a dynamic quota.
type Quotas struct {
	Window             time.Duration // quota.window.*: total length of the completed samples
	MutationWindow     time.Duration // controller.quota.window.*
	Producer, Consumer int64         // quota.*.default in bytes per second; MaxInt64 is unlimited
}

// Groups holds limits of group members that join over the Kafka protocol.
type Groups struct {
	InitialRebalanceDelay time.Duration // group.initial.rebalance.delay.ms
	MinSessionTimeout     time.Duration // group.min.session.timeout.ms
	MaxSessionTimeout     time.Duration // group.max.session.timeout.ms
	MaxSize               int           // group.max.size

	ConsumerHeartbeat time.Duration // group.consumer.heartbeat.interval.ms
	ConsumerSession   time.Duration // group.consumer.session.timeout.ms
	ConsumerMaxSize   int           // group.consumer.max.size
	Migration         string        // group.consumer.migration.policy: bidirectional, upgrade, downgrade or disabled

	StreamsHeartbeat time.Duration // group.streams.heartbeat.interval.ms
	StreamsSession   time.Duration // group.streams.session.timeout.ms
	StreamsMaxSize   int           // group.streams.max.size
	StreamsStandbys  int           // group.streams.num.standby.replicas
	StreamsDelay     time.Duration // group.streams.initial.rebalance.delay.ms

	ShareHeartbeat  time.Duration // group.share.heartbeat.interval.ms
	ShareSession    time.Duration // group.share.session.timeout.ms
	ShareMaxSize    int           // group.share.max.size
	ShareLock       time.Duration // group.share.record.lock.duration.ms
	ShareDeliveries int           // group.share.delivery.count.limit
	ShareLocks      int           // group.share.partition.max.record.locks

	OffsetsRetention time.Duration // offsets.retention.minutes
	OffsetsCheck     time.Duration // offsets.retention.check.interval.ms

	OffsetsTopic             bool  // barnabas.offsets.topic
	OffsetsTopicFormat       int16 // barnabas.offsets.topic.format: 1 or 3
	OffsetsTopicPartitions   int32
	OffsetsTopicReplication  int16
	OffsetsTopicSegmentBytes int
}

// Transactions holds the transaction timeout limit and the expiry of idle producers.
type Transactions struct {
	MaxTimeout     time.Duration // transaction.max.timeout.ms
	IDExpiry       time.Duration // transactional.id.expiration.ms
	ProducerExpiry time.Duration // producer.id.expiration.ms

	MaxProducerBytes int // max.producer.state.bytes; 0: derived from the memory limit
}

// Delegation is delegation.token.*.
type Delegation struct {
	Key string // secret.key; empty disables delegation tokens
	// These are max.lifetime.ms, expiry.time.ms and expiry.check.interval.ms. Delete is thus the time
	// between deletions of expired tokens.
	MaxLifetime, Expiry, Delete time.Duration
}

// Note is a warning about a key that is ignored, clamped or unsafe.
type Note struct{ Key, Why string }

// Faults is the error of Parse: everything that is wrong, one line each, sorted.
type Faults []string

func (f Faults) Error() string {
	if len(f) == 1 {
		return "configuration: " + f[0]
	}
	return strconv.Itoa(len(f)) + " errors in the configuration:\n  " + strings.Join(f, "\n  ")
}

// Key describes one key that Parse knows.
type Key struct {
	Name    string // as in server.properties
	Env     string // its environment variable
	Type    string // as in Setting
	Default string // for display; empty if none
	Help    string // one line; empty for keys that are known and not honoured
}

// EnvPrefix begins every environment variable that is read as a key.
const EnvPrefix = "BARNABAS_"

// EnvName is the environment variable of a key: upper case, dots and dashes become underscores.
func EnvName(key string) string {
	key = strings.TrimPrefix(key, "barnabas.")
	return EnvPrefix + strings.ToUpper(envSeparators.Replace(key))
}

var envSeparators = strings.NewReplacer(".", "_", "-", "_")

// Keys lists every known key, sorted by name.
func Keys() []Key {
	out := make([]Key, 0, len(specs))
	for _, s := range specs {
		out = append(out, Key{Name: s.name, Env: EnvName(s.name), Type: s.typeName(), Default: s.def, Help: s.help})
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}

const noExpansion = "${...} is not expanded: write the value itself, or declare a provider in config.providers"
