// Package config turns the keys of Kafka's server.properties into the typed configuration of one barnabas node.
//
// Parsing is pure: it reads no file, no environment and no clock. cmd/barnabas gathers the values (file, environment, flags, in
// rising precedence) into one map; Parse checks all of them and reports every fault at once. An unsupported setting that affects
// security or retention is a fault too. Any other key that is ignored or clamped is returned as a Note.
package config

import (
	"net"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
)

// Unlimited is the value of a size or age that is not limited (-1 in the file).
const Unlimited = -1

// LeaderSpread are auto.leader.rebalance.enable (false: Every is 0) and leader.imbalance.*.
type LeaderSpread struct {
	Every   time.Duration
	Percent int
}

// Config is the checked configuration of one node. Only Parse makes one; it is not changed afterwards.
type Config struct {
	// Version is the build's, as peers are told; set by cmd after Parse.
	Version string
	// NodeID is the broker id asked for; id.NoBroker lets the cluster choose one.
	NodeID id.BrokerID
	// ControllerOnly is process.roles=controller: the node holds no partitions and opens no Kafka listener.
	ControllerOnly bool
	// ClusterID is the cluster's id when it is known before the start (dev); empty otherwise.
	ClusterID string
	// DirectoryID is the data directory's id when it is known before the start (dev); empty lets the node make one.
	DirectoryID id.DirectoryID
	// Voters is the list that an empty directory bootstraps with (dev); empty: wait for `cluster init` or use Join.
	Voters []Voter
	// Init makes a node that belongs to no cluster initialize one (server --init). It must not be combined with Voters or Join.
	Init bool
	// InitWithoutCertificates makes a cluster that this node initializes accept nodes without a join
	// token, unless Secret or Certificate is set.
	InitWithoutCertificates bool
	// Join holds cluster addresses (host:port) of nodes to join through.
	Join []string
	// Token lets a node without a certificate of its cluster ask for one.
	Token string
	// Secret is shared by the first nodes of a cluster that is planned before its start (dev), for its certificates.
	Secret string
	// Certificate is a PEM file for the port between nodes, with an operator's own certificates; empty: the cluster makes them.
	Certificate string
	// Rack is where the broker stands.
	Rack string
	// LeaderSpread is when leaderships go back to the preferred leaders by themselves.
	LeaderSpread LeaderSpread
	// VoterReplaceAfter is for how long a voter may be away before another node gets its vote; 0: for ever.
	VoterReplaceAfter time.Duration
	// SnapshotBytes is how much the metadata log grows, at least, between two snapshots.
	SnapshotBytes int64
	// Replace says that the directory that had NodeID, or this node's address, is lost for good.
	Replace bool
	// DataDirs hold the partitions; the first also what is the node's own, such as the metadata log. At least one.
	DataDirs []string

	// Listeners are the Kafka listeners, Advertised what clients are told, in the same order. At least one.
	Listeners  []Listener
	Advertised []Listener
	// InterBrokerListener is inter.broker.listener.name, or else the name of the first of Advertised.
	InterBrokerListener string
	// ClusterListen and ClusterAdvertise are host:port of the port between nodes.
	ClusterListen, ClusterAdvertise string
	// ZooKeeperListen and AdminListen are host:port; empty when the port is switched off (port -1).
	ZooKeeperListen, AdminListen string
	// Console says that the admin port has the web console.
	Console bool
	// ConsoleHosts are additional host names under which browsers may open the console.
	ConsoleHosts []string
	// ConsoleChanges is barnabas.console.changes; nil: it is not said.
	ConsoleChanges *bool
	// Schemas is a folder and SchemaRegistry a URL, by which the console decodes records; empty: there is none.
	Schemas, SchemaRegistry string
	// Authorizer is nil when everybody may do everything.
	Authorizer *Authorizer
	// ZooKeeperTLS and AdminTLS are for clients of these two that speak TLS; others are served too. nil: nobody gave a certificate.
	ZooKeeperTLS, AdminTLS *tlsfiles.Config
	// ZooKeeperUsers may log in to the ZooKeeper port, with their passwords.
	ZooKeeperUsers map[string]string
	// ZooKeeperKerberos is for clients of that port who log in with a ticket; nil: they cannot.
	ZooKeeperKerberos *kerberos.Config
	// ZooKeeperChroots are other names of the root for ZooKeeper clients, such as /kafka; sorted, none of them "/".
	ZooKeeperChroots []string
	// ZooKeeperWords is 4lw.commands.whitelist.
	ZooKeeperWords []string
	// ZooKeeperQuotas is zookeeper.enforceQuota.
	ZooKeeperQuotas bool
	// ZooKeeperSkipACL and ZooKeeperReadOnly are zookeeper.skipACL and readonlymode.enabled.
	ZooKeeperSkipACL, ZooKeeperReadOnly bool
	// ZooKeeperSuperDigest is of the one who passes the lists of all znodes.
	ZooKeeperSuperDigest string
	// ZooKeeperMaxBytes is zookeeper.max.bytes, of all znodes.
	ZooKeeperMaxBytes int
	// ZooKeeperSetACL is zookeeper.set.acl: only administrators may change Kafka's znodes outside /consumers, or read credentials.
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

	// MemoryLimit is barnabas.memory.limit.bytes; 0 means the limit of the cgroup or machine.
	MemoryLimit int64
	// MetricsMaxPartitions is barnabas.metrics.max.partitions.
	MetricsMaxPartitions int

	Failover     Failover
	Transactions Transactions
	Delegation   Delegation

	// Providers are the config.providers settings, by lower-case key, which resolve references in
	// the credentials of mirrors.
	Providers map[string]string
	// Notes are the warnings about given keys, one for each, sorted by key.
	Notes []Note
	// Unhonoured are the security and retention settings that are not in force, each with its remedy. Only a data directory of version 0.1.0 starts with any.
	Unhonoured []string
	// Settings are the effective values of all keys, sorted by name.
	Settings []Setting
}

// Failover holds the timeouts that detect a failed node or disk.
type Failover struct {
	HeartbeatTimeout time.Duration // cluster.heartbeat.timeout.ms
	ElectionTimeout  time.Duration // cluster.election.timeout.ms
	SessionTimeout   time.Duration // broker.session.timeout.ms
	DiskStallTimeout time.Duration // disk.stall.timeout.ms
	WaitForLease     bool          // cluster.failover.wait.for.lease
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
	TLS      *tlsfiles.Config // nil: plain
	SASL     *SASL            // nil: nobody logs in
}

// SASL is how clients of a listener say who they are.
type SASL struct {
	Mechanisms []string
	Passwords  map[string]string        // for PLAIN, by user
	Lifetimes  map[string]time.Duration // connections.max.reauth.ms, by mechanism; without one a login lasts as long as its connection
	Tokens     *Tokens                  // for OAUTHBEARER
	Kerberos   *kerberos.Config         // for GSSAPI
}

// Tokens is sasl.oauthbearer.*: which tokens let a client in.
type Tokens struct {
	Keys                         string         // jwks.endpoint.url: a file: or a URL
	Trust                        tlsfiles.Store // authorities of the URL's host; empty: those that the system trusts
	Refresh, Backoff, MaxBackoff time.Duration  // jwks.endpoint.*
	Audiences                    []string       // expected.audience; nil: any
	Issuer                       string         // expected.issuer; empty: any
	Skew                         time.Duration  // clock.skew.seconds
	ScopeClaim, SubClaim         string         // scope.claim.name, sub.claim.name
}

// CheckCertificates reads all key stores, trust stores and keytabs, so that a wrong one stops the start and not the first client.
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

// Authorizer is who may do what besides what access control lists say.
type Authorizer struct {
	SuperUsers []string
	Open       bool // allow.everyone.if.no.acl.found
}

// Address is host:port, for net.Listen and net.Dial.
func (l Listener) Address() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// String is Kafka's form NAME://host:port.
func (l Listener) String() string { return l.Name + "://" + l.Address() }

// Topics holds what a new topic gets.
type Topics struct {
	Partitions    int32 // num.partitions
	MaxPartitions int32 // max.partitions, of the cluster
	// MaxMetadataBytes is max.metadata.bytes, of offsets, groups, transactional ids and settings.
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
}

// Cleaner is log.cleaner.*: how compacted topics are kept small.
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
	ReplicaFetchMaxBytes      int // replica.fetch.max.bytes per partition; the first batch is always returned

	MaxConnections      int            // max.connections
	ListenerConnections map[string]int // listener.name.<name>.max.connections, by the listener's name
	MaxConnectionsPerIP int            // max.connections.per.ip
	PerIPOverrides      map[string]int // max.connections.per.ip.overrides, by host name or address
	MaxIdle             time.Duration  // connections.max.idle.ms
	RefusalDelay        time.Duration  // connection.failed.authentication.delay.ms
	SlowRequest         time.Duration  // barnabas.slow.request.ms
	ZooKeeperPerIP      int            // zookeeper.max.client.cnxns; 0: half of all
}

// Quotas is what the quotas of clients do not say.
type Quotas struct {
	Window             time.Duration // quota.window.*: what of it is over
	MutationWindow     time.Duration // controller.quota.window.*
	Producer, Consumer int64         // quota.*.default, bytes a second; the largest number: none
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

// Transactions holds how long producers and their transactions may be silent.
type Transactions struct {
	MaxTimeout     time.Duration // transaction.max.timeout.ms
	IDExpiry       time.Duration // transactional.id.expiration.ms
	ProducerExpiry time.Duration // producer.id.expiration.ms
}

// Delegation is delegation.token.*.
type Delegation struct {
	Key                         string // secret.key; empty: there are no such tokens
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
	Default string // for people; empty: none
	Help    string // one line; empty for keys that are known and not honoured
}

// EnvPrefix begins every environment variable that is read as a key.
const EnvPrefix = "BARNABAS_"

// EnvName is the environment variable of a key: upper case, dots and dashes become underscores.
func EnvName(key string) string {
	key = strings.TrimPrefix(key, "barnabas.")
	return EnvPrefix + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(key))
}

// Keys lists every known key, sorted by name.
func Keys() []Key {
	out := make([]Key, 0, len(specs))
	for _, s := range specs {
		out = append(out, Key{Name: s.name, Env: EnvName(s.name), Type: s.typeName(), Default: s.def, Help: s.help})
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}

// CheckText finds what a file of properties may not hold before a codec reads it: `${...}` is expanded to an empty string by
// the properties codec, so it is refused here, with the line.
func CheckText(text string) error {
	var faults Faults
	for i, line := range strings.Split(text, "\n") {
		t := strings.TrimSpace(line)
		if strings.HasPrefix(t, "#") || strings.HasPrefix(t, "!") || !strings.Contains(t, "${") {
			continue
		}
		faults = append(faults, "line "+strconv.Itoa(i+1)+": "+noExpansion)
	}
	if faults != nil {
		return faults
	}
	return nil
}

const noExpansion = "${...} is not expanded: write the value itself, or declare a provider in config.providers"
