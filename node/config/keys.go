package config

// kind is how the text of a value is read.
type kind int

const (
	kText     kind = iota
	kBool          // true or false
	kInt           // a whole number within [min, max]
	kMillis        // a duration; a bare number is milliseconds
	kMinutes       // a duration; a bare number is minutes
	kHours         // a duration; a bare number is hours
	kList          // comma-separated, empty items dropped
	kHostPort      // host:port or :port
	kNumber        // any number from 0 on, up to max unless that is 0
)

// spec declares one key. A key with unmet set is read and checked, and then named in the warning with that reason.
type spec struct {
	name     string
	kind     kind
	def      string // in the form of the file
	min, max int64  // for numbers and durations (in the key's bare unit)
	help     string
	unmet    string
	// perMechanism: listener.name.<name>.<mechanism>. may be before it, as Kafka has it.
	perMechanism bool
	oneOf        []string // the valid values of a text
	added        bool     // version 0.1.0 ignored the key, so an invalid value must not stop one of its data directories
}

// filled says that nothing is no value of the key: it would stand for a default that the file does not show.
func (s spec) filled() bool { return s.def != "" || s.kind != kText && s.kind != kList }

const (
	maxInt32 = 1<<31 - 1
	maxInt64 = 1<<63 - 1
)

// MaxBatchBytes is partition.MaxBatchBytes.
const MaxBatchBytes = 100 << 20

// Reasons shared by several keys.
const (
	needsMechanism = "needs listener.name.<listener>.<mechanism>. before it, as in Kafka"

	whyGo       = "threads are managed by the Go runtime"
	whyNoZK     = "barnabas needs no ZooKeeper: its metadata is in its own Raft log"
	whyRaft     = "the Raft quorum of barnabas is set up by `cluster init` and `--join`"
	whyInLog    = "offsets, groups and transactions are in the metadata log, not in a topic"
	whyShare    = "not honoured: sessions, heartbeats and locks have no bounds for all groups, and the one assignor is simple"
	whyStreams  = "not honoured: sessions and heartbeats have no bounds for all groups, and the one assignor is sticky"
	whyConsumer = "not honoured: sessions and heartbeats are the same for all groups, and the assignors are uniform and range"
	whySecurity = "not built yet"
	whyTLS      = "TLS 1.2 and 1.3 are spoken as Go has them"
	whyLater    = "not built yet"
	whyNodes    = "nodes talk over cluster.port, and know each other by certificates of their own"
	whyNoNeed   = "barnabas has no such setting"
	whyQuota    = "quotas are settings of users, clients and addresses; nothing can be put in their place"
	whyTiered   = "tiered storage is not built yet"
)

// known indexes specs by name.
var known = func() map[string]spec {
	byName := map[string]spec{}
	for _, s := range specs {
		byName[s.name] = s
	}
	return byName
}()

// specs is every key that is known by its full name.
var specs = []spec{
	// Identity.
	{name: "node.id", kind: kInt, min: -1, max: maxInt32, help: "broker id; -1 or absent lets the cluster choose"},
	{name: "broker.id", kind: kInt, min: -1, max: maxInt32, help: "older name of node.id"},
	{name: "process.roles", kind: kList, help: "must include broker; every node can be a voter"},
	{name: "barnabas.cluster.id", kind: kText, help: "cluster id, 22 characters; made by `cluster init` when absent"},
	{name: "barnabas.directory.id", kind: kText, help: "id of the data directory; made at the first start when absent"},
	{name: "barnabas.voters", kind: kList, help: "first quorum, <directory id>@host:port,... (written by `dev`)"},
	{name: "barnabas.join", kind: kList, help: "cluster addresses (host:port,...) of nodes to join through"},
	{name: "barnabas.token", kind: kText, help: "join token, from `barnabas cluster token`; not needed any more once the node has joined"},
	{name: "barnabas.cluster.secret", kind: kText, help: "22 random characters or more, the same on all of barnabas.voters: of it they make the certificates by which they know each other (written by `dev`)"},
	{name: "metadata.log.max.record.bytes.between.snapshots", kind: kInt, def: "67108864", min: 1, max: maxInt32, help: "how much the metadata log grows, at least, before a snapshot takes its place; half as much stays for nodes that are behind"},
	{name: "barnabas.voter.replace.after", kind: kMillis, def: "600000", min: 0, max: maxInt64, help: "for how long a voter may be away before another node gets its vote; 0: for ever"},
	{name: "barnabas.replace", kind: kBool, def: "false", help: "with a new data directory: the one that had this node.id, or this address, is lost for good"},

	// Where.
	{name: "log.dirs", kind: kList, def: "barnabas-data", help: "data directories; the first holds the metadata log too"},
	{name: "log.dir", kind: kText, help: "data directory, when log.dirs is absent"},
	{name: "listeners", kind: kList, def: "PLAINTEXT://:9092", help: "Kafka listeners, NAME://host:port,..."},
	{name: "advertised.listeners", kind: kList, help: "what clients are told; the listeners when absent"},
	{name: "listener.security.protocol.map", kind: kList, help: "NAME:PROTOCOL,..."},
	{name: "inter.broker.listener.name", kind: kText, help: "listener that /brokers/ids shows first"},
	{name: "security.inter.broker.protocol", kind: kText, unmet: whyNodes},
	// TLS of the listeners whose protocol is SSL; listener.name.<name>. before a key sets it for one of them.
	{name: "ssl.keystore.location", kind: kText, help: "the broker's private key and certificates: PEM, PKCS12 or JKS"},
	{name: "ssl.keystore.password", kind: kText, help: "its password"},
	{name: "ssl.keystore.type", kind: kText, help: "PEM, PKCS12 or JKS; what the file looks like when absent"},
	{name: "ssl.key.password", kind: kText, help: "of the private key; ssl.keystore.password when absent"},
	{name: "ssl.keystore.key", kind: kText, help: "the private key itself, as PEM, in place of a file"},
	{name: "ssl.keystore.certificate.chain", kind: kText, help: "its certificates, as PEM"},
	{name: "ssl.truststore.location", kind: kText, help: "authorities whose clients are let in"},
	{name: "ssl.truststore.password", kind: kText, help: "its password"},
	{name: "ssl.truststore.type", kind: kText, help: "as ssl.keystore.type"},
	{name: "ssl.truststore.certificates", kind: kText, help: "the authorities themselves, as PEM, in place of a file"},
	{name: "ssl.client.auth", kind: kText, help: "none, requested or required: whether clients show a certificate"},
	{name: "ssl.principal.mapping.rules", kind: kText, help: "short names of clients with a certificate: RULE:pattern/replacement/, and L or U for small or capital letters; DEFAULT is the whole name"},
	{name: "ssl.enabled.protocols", kind: kList, help: "TLSv1.2, TLSv1.3 or both"},
	{name: "ssl.cipher.suites", kind: kList, help: "for TLS 1.2; all that are safe when absent"},
	{name: "sasl.enabled.mechanisms", kind: kList, help: "how clients of SASL listeners log in: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, GSSAPI"},
	// Tokens of OAUTHBEARER.
	{name: "sasl.oauthbearer.jwks.endpoint.url", kind: kText, perMechanism: true, help: "public keys of who signs the tokens: file:///etc/keys.json or an https URL"},
	{name: "sasl.oauthbearer.jwks.endpoint.refresh.ms", kind: kMillis, def: "3600000", min: 1, max: maxInt64, perMechanism: true, help: "how often they are read again; also when a token names an unknown one"},
	{name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", kind: kMillis, def: "100", min: 0, max: maxInt64, perMechanism: true, help: "the first wait when they cannot be read"},
	{name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", kind: kMillis, def: "10000", min: 0, max: maxInt64, perMechanism: true, help: "the longest"},
	{name: "sasl.oauthbearer.expected.audience", kind: kList, perMechanism: true, help: "for whom the tokens are: one of these"},
	{name: "sasl.oauthbearer.expected.issuer", kind: kText, perMechanism: true, help: "who signs the tokens, as they name him"},
	{name: "sasl.oauthbearer.allow.unverified.audience", kind: kBool, def: "false", perMechanism: true, help: "without expected.audience: tokens may be for anybody"},
	{name: "sasl.oauthbearer.allow.unverified.issuer", kind: kBool, def: "false", perMechanism: true, help: "without expected.issuer: tokens may be anybody's whose keys are there"},
	{name: "sasl.oauthbearer.clock.skew.seconds", kind: kInt, def: "30", min: 0, max: maxInt32, perMechanism: true, help: "by how much the clock of who signs may differ"},
	{name: "sasl.oauthbearer.scope.claim.name", kind: kText, def: "scope", perMechanism: true, help: "what tokens call their scope, which may not be blank"},
	{name: "sasl.oauthbearer.sub.claim.name", kind: kText, def: "sub", perMechanism: true, help: "what tokens call the user"},
	{name: "sasl.kerberos.service.name", kind: kText, perMechanism: true, help: "for GSSAPI: what clients ask for, kafka where the broker is kafka/host@REALM"},
	{name: "sasl.kerberos.principal.to.local.rules", kind: kList, def: "DEFAULT", perMechanism: true, help: "users of principals: RULE:[1:$1@$0](.*@OTHER)s/@.*//; DEFAULT takes the first part of those of the broker's realm"},
	{name: "sasl.server.callback.handler.class", kind: kText, perMechanism: true, unmet: needsMechanism},
	{name: "sasl.oauthbearer.jwt.validator.class", kind: kText, perMechanism: true, help: "as Kafka's own: there is one"},
	{name: "sasl.jaas.config", kind: kText, perMechanism: true, unmet: needsMechanism},
	{name: "connections.max.reauth.ms", kind: kMillis, def: "0", min: -1, max: maxInt64, perMechanism: true, help: "how long a login lasts: clients that cannot renew it connect again; 0: as long as the connection"},
	{name: "connection.failed.authentication.delay.ms", kind: kMillis, def: "100", max: maxInt32, help: "how late a client hears that its login was refused, so that passwords are not soon guessed"},
	{name: "delegation.token.secret.key", kind: kText, help: "the same on every node: with it clients get tokens by which others log in for them"},
	{name: "delegation.token.master.key", kind: kText, help: "older name of delegation.token.secret.key"},
	{name: "delegation.token.max.lifetime.ms", kind: kMillis, def: "604800000", min: 1, max: maxInt64, help: "how long a delegation token may be renewed"},
	{name: "delegation.token.expiry.time.ms", kind: kMillis, def: "86400000", min: 1, max: maxInt64, help: "how long it is good without being renewed"},
	{name: "delegation.token.expiry.check.interval.ms", kind: kMillis, def: "3600000", min: 1, max: maxInt64, help: "how often those that have expired are deleted"},
	{name: "authorizer.class.name", kind: kText, help: "any of Kafka's own: clients may do only what access control lists allow them"},
	{name: "super.users", kind: kText, help: "who may do everything, User:alice;User:bob"},
	{name: "allow.everyone.if.no.acl.found", kind: kBool, def: "false", help: "what no list is for everybody may do"},
	{name: "host.name", kind: kText, help: "bind address, when listeners is absent"},
	{name: "port", kind: kInt, def: "9092", min: 0, max: 65535, help: "Kafka port, when listeners is absent"},
	{name: "advertised.host.name", kind: kText, help: "advertised host, when advertised.listeners is absent"},
	{name: "advertised.port", kind: kInt, min: 0, max: 65535, help: "advertised port, when advertised.listeners is absent"},
	{name: "cluster.port", kind: kInt, def: "7946", min: 0, max: 65535, help: "port between nodes"},
	{name: "cluster.listener", kind: kHostPort, help: "host:port between nodes, in place of cluster.port"},
	{name: "cluster.advertised.listener", kind: kHostPort, help: "host:port that other nodes dial"},
	{name: "cluster.certificate", kind: kText, help: "PEM file for it: private key, certificate, and the authorities whose nodes are let in; made by the cluster when absent"},
	{name: "zookeeper.port", kind: kInt, def: "2181", min: -1, max: 65535, help: "ZooKeeper port; -1 switches it off"},
	{name: "zookeeper.listener", kind: kHostPort, help: "host:port for ZooKeeper clients, in place of zookeeper.port"},
	{name: "zookeeper.chroots", kind: kList, help: "paths that old clients use as chroot, /a,/b; besides that of zookeeper.connect"},
	{name: "zookeeper.max.bytes", kind: kInt, def: "268435456", min: 1 << 20, max: maxInt32, help: "memory for the znodes that clients make; what would make more is refused"},
	{name: "zookeeper.enforcequota", kind: kBool, def: "false", help: "hard limits of ZooKeeper's quotas (setquota -N, -B) refuse what would exceed them"},
	{name: "zookeeper.skipacl", kind: kText, def: "no", help: "yes: the access lists of znodes are kept and shown, and keep nobody out"},
	{name: superDigestKey, kind: kText, help: "user:base64(sha1(user:password)) of the one whom no access list of a znode keeps out"},
	{name: "readonlymode.enabled", kind: kBool, def: "false", help: "ZooKeeper clients that ask for it may read here while there is no quorum"},
	{name: "4lw.commands.whitelist", kind: kList, help: "four-letter words that the ZooKeeper port answers besides srvr, * for all; all but wchc and wchp when absent"},
	{name: "zookeeper.sasl.jaas.config", kind: kText, help: `who may log in to the ZooKeeper port: org.apache.zookeeper.server.auth.DigestLoginModule required user_alice="password"; or Krb5LoginModule, as for GSSAPI`},
	{name: "admin.port", kind: kInt, def: "8080", min: -1, max: 65535, help: "web console, health and metrics; -1 switches it off"},
	{name: "admin.listener", kind: kHostPort, help: "host:port for them, in place of admin.port"},
	{name: "barnabas.console", kind: kBool, def: "true", help: "serve the web console there; false: health and metrics alone"},
	{name: "barnabas.console.changes", kind: kBool, help: "let the console change things, and not only show them; when absent, it does where clients log in, or where only this machine reaches the port"},
	{name: "barnabas.console.schemas", kind: kText, help: "folder with files such as orders-value.avsc and orders-key.proto, by which the console decodes records"},
	{name: "barnabas.console.schema.registry", kind: kText, help: "URL of a Schema Registry, by which the console decodes records"},
	{name: "barnabas.slow.request.ms", kind: kMillis, def: "1000", max: maxInt32, help: "a request that takes so long is logged, with what the time went for; 0: none is"},

	// Topics and logs.
	{name: "num.partitions", kind: kInt, def: "1", min: 1, max: 100000, help: "partitions of a topic made without a count"},
	{name: "max.metadata.bytes", kind: kInt, def: "536870912", min: 1 << 20, max: maxInt32, help: "memory for the offsets, groups, transactional ids and settings that clients make; what would make more is refused"},
	{name: "max.partitions", kind: kInt, def: "20000", min: 1, max: maxInt32, help: "partitions that the cluster may have; what would make more is refused"},
	{name: "default.replication.factor", kind: kInt, def: "min(3, brokers)", min: 1, max: 32767, help: "replicas of a topic made without a count"},
	{name: "min.insync.replicas", kind: kInt, def: "(replicas+1)/2", min: 1, max: 32767, help: "replicas that must have a record before acks=all"},
	{name: "unclean.leader.election.enable", kind: kBool, def: "false", help: "let a replica lead that may lack committed records, when no in-sync one lives"},
	{name: "auto.create.topics.enable", kind: kBool, def: "true", help: "make a topic when a client names it"},
	{name: "delete.topic.enable", kind: kBool, def: "true", help: "allow topics to be deleted"},
	{name: "log.segment.bytes", kind: kInt, def: "1073741824", min: 14, max: maxInt32, help: "size at which a segment is closed"},
	{name: "log.roll.ms", kind: kMillis, min: 1, max: maxInt64, help: "age at which a segment is closed"},
	{name: "log.roll.hours", kind: kHours, def: "168", min: 1, max: maxInt32, help: "the same, in hours"},
	{name: "log.roll.jitter.ms", kind: kMillis, min: 0, max: maxInt64, help: "random part of log.roll.ms, so that segments do not close all at once"},
	{name: "log.roll.jitter.hours", kind: kHours, def: "0", min: 0, max: maxInt32, help: "the same, in hours"},
	{name: "log.retention.ms", kind: kMillis, min: -1, max: maxInt64, help: "age at which closed segments are deleted; -1: never"},
	{name: "log.retention.minutes", kind: kMinutes, min: -1, max: maxInt32, help: "the same, in minutes"},
	{name: "log.retention.hours", kind: kHours, def: "168", min: -1, max: maxInt32, help: "the same, in hours"},
	{name: "log.retention.bytes", kind: kInt, def: "-1", min: -1, max: maxInt64, help: "size of a partition at which its oldest segments are deleted; -1: never"},
	{name: "log.segment.delete.delay.ms", kind: kMillis, def: "0", min: 0, max: maxInt64, help: "how long the file of a segment that retention has deleted stays on the disk"},
	{name: "log.retention.check.interval.ms", kind: kMillis, def: "300000", min: 1, max: maxInt64, help: "how often segments are looked at to be deleted"},
	{name: "log.cleanup.policy", kind: kList, def: "delete", help: "delete, compact, or both: what becomes of old records"},
	{name: "log.cleaner.enable", kind: kBool, def: "true", help: "compact the topics that ask for it"},
	{name: "log.cleaner.threads", kind: kInt, def: "1", min: 1, max: 1000, help: "compactions at a time"},
	{name: "log.cleaner.backoff.ms", kind: kMillis, def: "15000", min: 1, max: maxInt64, help: "how often logs are looked at to be compacted"},
	{name: "log.cleaner.dedupe.buffer.size", kind: kInt, def: "134217728", min: 1024, max: maxInt64, help: "memory for the keys of all compactions"},
	{name: "log.cleaner.io.max.bytes.per.second", kind: kNumber, help: "what compactions may read and write; any when absent"},
	{name: "log.cleaner.min.cleanable.ratio", kind: kNumber, def: "0.5", max: 1, help: "share of uncompacted bytes that starts a compaction"},
	{name: "log.cleaner.delete.retention.ms", kind: kMillis, def: "86400000", min: 0, max: maxInt64, help: "how long deletes stay readable after a compaction"},
	{name: "log.cleaner.min.compaction.lag.ms", kind: kMillis, def: "0", min: 0, max: maxInt64, help: "shortest time before a record is compacted"},
	{name: "log.cleaner.max.compaction.lag.ms", kind: kMillis, def: "9223372036854775807", min: 1, max: maxInt64, help: "longest time before a closed segment is compacted"},
	{name: "log.message.timestamp.before.max.ms", kind: kMillis, def: "9223372036854775807", min: 0, max: maxInt64, help: "how far in the past a record's timestamp may be"},
	{name: "log.message.timestamp.after.max.ms", kind: kMillis, def: "3600000", min: 0, max: maxInt64, help: "how far in the future a record's timestamp may be"},
	{name: "log.message.timestamp.type", kind: kText, def: "CreateTime", help: "CreateTime or LogAppendTime: who stamps records, producers or brokers"},
	{name: "log.index.interval.bytes", kind: kInt, def: "4096", min: 0, max: maxInt32, help: "bytes of log per index entry"},
	{name: "message.max.bytes", kind: kInt, def: "1048588", min: 0, max: MaxBatchBytes, help: "largest batch accepted"},
	{name: "flush.on.ack", kind: kBool, def: "true", help: "acks=all waits for fsync"},

	// Sockets.
	{name: "socket.send.buffer.bytes", kind: kInt, def: "-1", min: -1, max: maxInt32, help: "SO_SNDBUF; -1: the system's"},
	{name: "socket.receive.buffer.bytes", kind: kInt, def: "-1", min: -1, max: maxInt32, help: "SO_RCVBUF; -1: the system's"},
	{name: "socket.request.max.bytes", kind: kInt, def: "104857600", min: 1024, max: maxInt32, help: "largest request frame"},
	{name: "max.connections", kind: kInt, def: "2147483647", min: 0, max: maxInt32, help: "connections of Kafka clients, if open files allow so many; more wait. With listener.name.<name>. before it: of one listener"},
	{name: "max.connections.per.ip", kind: kInt, def: "2147483647", min: 0, max: maxInt32, help: "connections from one address; more are closed"},
	{name: "max.connections.per.ip.overrides", kind: kList, help: "host:number,... in its place for single hosts"},
	{name: "connections.max.idle.ms", kind: kMillis, def: "600000", min: 1, max: maxInt64, help: "a connection without a request for so long is closed"},
	{name: "quota.window.num", kind: kInt, def: "11", min: 1, max: 1000, help: "samples that a client's use is counted in; what the last ones leave unused can be caught up"},
	{name: "quota.window.size.seconds", kind: kInt, def: "1", min: 1, max: 86400, help: "length of a sample"},
	{name: "controller.quota.window.num", kind: kInt, def: "11", min: 1, max: 1000, help: "quota.window.num of controller_mutation_rate"},
	{name: "controller.quota.window.size.seconds", kind: kInt, def: "1", min: 1, max: 86400, help: "quota.window.size.seconds of controller_mutation_rate"},
	{name: "quota.producer.default", kind: kInt, def: "9223372036854775807", min: 1, max: maxInt64, help: "producer_byte_rate of each client id that has no quota"},
	{name: "quota.consumer.default", kind: kInt, def: "9223372036854775807", min: 1, max: maxInt64, help: "consumer_byte_rate of each client id that has no quota"},
	{name: "zookeeper.max.client.cnxns", kind: kInt, def: "0", min: 0, max: maxInt32, help: "maxClientCnxns: ZooKeeper connections from one address; 0: half of all"},
	{name: "replica.fetch.max.bytes", kind: kInt, def: "1048576", min: 0, max: maxInt32, help: "bytes per partition of a replica's fetch"},

	// Groups.
	{name: "group.initial.rebalance.delay.ms", kind: kMillis, def: "1000", min: 0, max: maxInt32, help: "wait for more members when a group begins, anew as long as they come; Kafka: 3000"},
	{name: "group.min.session.timeout.ms", kind: kMillis, def: "6000", min: 1, max: maxInt32, help: "shortest session a group member may ask for"},
	{name: "group.max.session.timeout.ms", kind: kMillis, def: "1800000", min: 1, max: maxInt32, help: "longest session a group member may ask for"},
	{name: "group.max.size", kind: kInt, def: "2147483647", min: 1, max: maxInt32, help: "members that a group may have"},
	{name: "group.consumer.heartbeat.interval.ms", kind: kMillis, def: "1000", min: 1, max: maxInt32, help: "how often members of consumer groups (KIP-848) ask; Kafka: 5000"},
	{name: "group.consumer.session.timeout.ms", kind: kMillis, def: "45000", min: 1, max: maxInt32, help: "how long a member of a consumer group may be silent"},
	{name: "group.consumer.max.size", kind: kInt, def: "2147483647", min: 1, max: maxInt32, help: "members that a consumer group may have"},
	{name: "replica.selector.class", kind: kText, help: "RackAwareReplicaSelector: consumers read from an in-sync replica in their rack (client.rack, broker.rack); default: from the leader"},
	{name: "group.consumer.migration.policy", kind: kText, def: "bidirectional", help: "which way groups with members change their kind: bidirectional, upgrade, downgrade or disabled"},
	{name: "group.streams.heartbeat.interval.ms", kind: kMillis, def: "1000", min: 1, max: maxInt32, help: "how often members of streams groups (KIP-1071) ask; Kafka: 5000"},
	{name: "group.streams.session.timeout.ms", kind: kMillis, def: "45000", min: 1, max: maxInt32, help: "how long a member of a streams group may be silent"},
	{name: "group.streams.max.size", kind: kInt, def: "2147483647", min: 1, max: maxInt32, help: "members that a streams group may have"},
	{name: "group.streams.num.standby.replicas", kind: kInt, def: "0", min: 0, max: 2, help: "copies of the state of each task of streams groups, on other instances"},
	{name: "group.streams.initial.rebalance.delay.ms", kind: kMillis, def: "0", min: 0, max: maxInt32, help: "wait for more members before a streams group is assigned for the first time; Kafka: 3000"},
	{name: "group.share.heartbeat.interval.ms", kind: kMillis, def: "1000", min: 1, max: maxInt32, help: "how often members of share groups (KIP-932) ask; Kafka: 5000"},
	{name: "group.share.session.timeout.ms", kind: kMillis, def: "45000", min: 1, max: maxInt32, help: "how long a member of a share group may be silent"},
	{name: "group.share.max.size", kind: kInt, def: "200", min: 1, max: 1000, help: "members that a share group may have"},
	{name: "group.share.record.lock.duration.ms", kind: kMillis, def: "30000", min: 1000, max: 3_600_000, help: "how long a member of a share group may have a record"},
	{name: "group.share.delivery.count.limit", kind: kInt, def: "5", min: 2, max: 10, help: "how often a record is given to members of a share group"},
	{name: "group.share.partition.max.record.locks", kind: kInt, def: "2000", min: 100, max: 10_000, help: "records of a partition that members of a share group may have at a time"},
	{name: "offsets.retention.minutes", kind: kMinutes, def: "10080", min: 1, max: maxInt32, help: "how long a group without members keeps its offsets"},
	{name: "offsets.retention.check.interval.ms", kind: kMillis, def: "600000", min: 1, max: maxInt64, help: "how often offsets are looked at to expire"},
	{name: "barnabas.scrub.bytes.per.second", kind: kInt, def: "8388608", min: 0, max: maxInt64, help: "how fast all records are read again every three days, to find and heal damage; 0: never"},
	{name: "barnabas.offsets.topic", kind: kBool, def: "true", help: "make __consumer_offsets, a copy of the committed offsets for those who read it, when a client asks for it"},
	{name: "barnabas.offsets.topic.format", kind: kInt, def: "3", min: 1, max: 3, help: "version of its values: 3 as Kafka writes since 2.1, 1 for readers of Kafka 1.1 and older"},
	{name: "offsets.topic.num.partitions", kind: kInt, def: "50", min: 1, max: 10000, help: "partitions of __consumer_offsets"},
	{name: "offsets.topic.replication.factor", kind: kInt, def: "3", min: 1, max: 32767, help: "replicas of __consumer_offsets; fewer while there are fewer brokers"},
	{name: "offsets.topic.segment.bytes", kind: kInt, def: "104857600", min: 14, max: maxInt32, help: "segment size of __consumer_offsets"},

	// Transactions.
	{name: "transaction.max.timeout.ms", kind: kMillis, def: "900000", min: 1, max: maxInt32, help: "longest timeout that a producer may ask for its transactions"},
	{name: "transactional.id.expiration.ms", kind: kMillis, def: "604800000", min: 1, max: maxInt32, help: "how long a transactional id is kept that nobody uses"},
	{name: "producer.id.expiration.ms", kind: kMillis, def: "86400000", min: 1, max: maxInt32, help: "how long a partition knows a producer that writes nothing"},

	// Compression.
	{name: "compression.type", kind: kText, def: "producer", oneOf: []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"}, added: true, help: "Default codec of stored batches. producer keeps the codec that the producer used."},
	{name: "compression.gzip.level", kind: kInt, def: "-1", min: -1, max: 9, added: true, help: "Compression level when compression.type is gzip: 1 to 9, or -1 for the codec's default."},
	{name: "compression.lz4.level", kind: kInt, def: "9", min: 1, max: 17, added: true, help: "Compression level when compression.type is lz4."},
	{name: "compression.zstd.level", kind: kInt, def: "3", min: -131072, max: 22, added: true, help: "Compression level when compression.type is zstd."},
	{name: "max.decompressed.message.bytes", kind: kInt, def: "2147483639", min: 1, max: 2147483639, added: true, help: "Maximum size of a record after decompression."},

	// Resources.
	{name: "barnabas.memory.limit.bytes", kind: kInt, def: "0", max: maxInt64, help: "Memory limit of the node, at least 128 MiB. Buffer pools and the Go memory limit are derived from it. 0 uses the cgroup limit, or the machine's memory if that is lower."},
	{name: "barnabas.metrics.max.partitions", kind: kInt, def: "5000", max: maxInt32, help: "Largest cluster partition count at which /metrics includes per-partition series by default. ?partitions=true or false overrides it for one scrape."},

	// Replication and failover.
	{name: "replica.lag.time.max.ms", kind: kMillis, def: "10000", min: 100, max: maxInt64, added: true, help: "A follower that has not caught up with the leader's log end for this long is removed from the ISR."},
	{name: "strict.min.isr.enable", kind: kBool, def: "true", help: "Hold the high watermark while the ISR is smaller than min.insync.replicas (KIP-966). Set to false to let consumers read acks=1 records in that state, as Kafka 1.1 and 2.8 do; partitions then keep no eligible leader replicas."},
	{name: "cluster.heartbeat.timeout.ms", kind: kMillis, def: "800", min: 100, max: 60_000, help: "Time without a heartbeat from the Raft leader after which a voter starts an election. Use the same value on all nodes."},
	{name: "cluster.election.timeout.ms", kind: kMillis, def: "30000", min: 1000, max: 600_000, help: "Maximum time a Raft candidate waits for votes to be written to disk. A rejected candidate retries sooner."},
	{name: "broker.session.timeout.ms", kind: kMillis, def: "2000", min: 2000, max: 600_000, added: true, help: "Time without a broker heartbeat after which the controller fences the broker."},
	{name: "disk.stall.timeout.ms", kind: kMillis, def: "7000", min: 1000, max: 3_600_000, help: "Time a disk operation may be pending before the node reports the disk as stalled and lets the other nodes take over."},
	{name: "cluster.failover.wait.for.lease", kind: kBool, def: "false", help: "Wait for a broker's lease to expire before moving its partitions, even if its cluster port refuses connections. Prevents stale reads behind a rejecting firewall; failover after a crash takes about 2 s. Set it on all nodes."},
	{name: "auto.leader.rebalance.enable", kind: kBool, def: "true", help: "leaderships go back to the first replica by themselves"},
	{name: "leader.imbalance.check.interval.seconds", kind: kInt, def: "300", min: 1, max: maxInt32, help: "how often is looked whether they should"},
	{name: "leader.imbalance.per.broker.percentage", kind: kInt, def: "10", min: 0, max: 100, help: "so many of a broker's partitions may be led by others before"},
	{name: "broker.rack", kind: kText, help: "where the broker stands; a partition's replicas lie in as many racks as they can"},

	// Known and without meaning here.
	{name: "zookeeper.connect", kind: kText, unmet: whyNoZK},
	{name: "controller.quorum.voters", kind: kText, unmet: whyRaft},
	{name: "controller.quorum.bootstrap.servers", kind: kText, unmet: whyRaft},
	{name: "controller.listener.names", kind: kList, unmet: "nodes talk over cluster.port; a controller listener is not opened"},
	{name: "num.network.threads", kind: kText, unmet: whyGo},
	{name: "num.io.threads", kind: kText, unmet: whyGo},
	{name: "num.recovery.threads.per.data.dir", kind: kText, unmet: whyGo},
	{name: "num.replica.fetchers", kind: kText, unmet: whyGo},
	{name: "background.threads", kind: kText, unmet: whyGo},
	{name: "broker.id.generation.enable", kind: kBool, unmet: "ids are always chosen by the cluster when none is given"},
	{name: "reserved.broker.max.id", kind: kText, unmet: whyNoNeed},
	{name: "inter.broker.protocol.version", kind: kText, unmet: "the feature level is in the metadata log"},
	{name: "log.message.format.version", kind: kText, unmet: "batches are stored in format 2 and converted for old clients"},
}

// families are keys known by their beginning; none of them is honoured.
var families = []struct{ prefix, why string }{
	{"ssl.", whyTLS},
	{"sasl.oauthbearer.", whyNodes},
	{"sasl.kerberos.", whyNodes},
	{"sasl.login.", whyNodes},
	{"sasl.client.", whyNodes},
	{"sasl.mechanism.", whyNodes},
	{"sasl.", whySecurity},
	{"listener.name.", whySecurity},
	{"security.", whySecurity},
	{"principal.builder.", whySecurity},
	{"zookeeper.", whyNoZK},
	{"controller.quorum.", whyRaft},
	{"offsets.topic.", whyInLog},
	{"offsets.", whyInLog},
	{"transaction.state.log.", whyInLog},
	{"transaction.", whyInLog},
	{"group.consumer.", whyConsumer},
	{"group.share.", whyShare},
	{"group.streams.", whyStreams},
	{"group.coordinator.", whyInLog},
	{"group.", whyNoNeed},
	{"log.cleaner.", whyNoNeed},
	{"log.flush.", "acks=all is on disk before it is answered; there is no flush interval"},
	{"metric.reporters", "metrics are served in Prometheus form on admin.port"},
	{"metrics.", "metrics are served in Prometheus form on admin.port"},
	{"kafka.metrics.", "metrics are served in Prometheus form on admin.port"},
	{"quota.", whyQuota},
	{"client.quota.", whyQuota},
	{"replication.quota.", "throttles of replication need no window"},
	{"alter.log.dirs.", whyNoNeed},
	{"remote.", whyTiered},
	{"log.remote.", whyTiered},
	{"log.local.", whyTiered},
	{"follower.fetch.", whyTiered},
	{"add.partitions.to.txn.", whyInLog},
	{"producer.id.", whyNoNeed},
	{"share.", "the state of share groups is in the metadata log, not in a topic"},
	{"errors.deadletterqueue.", "not built: records that are rejected, or given too often, are not copied"},
	{"password.encoder.", whySecurity},
	{"log.message.timestamp.difference.", "log.message.timestamp.before.max.ms and .after.max.ms have taken its place"},
	{"create.topic.policy.", whyLater},
	{"alter.config.policy.", whyLater},
	{"max.connection.creation.rate", whyLater},
	{"unclean.leader.election.", whyNoNeed},
	{"controlled.shutdown.", "a node that stops always hands its leaderships over first"},
	{"config.providers", "environment variables and files are read by themselves"},
	{"replica.", whyNoNeed},
	{"metadata.", whyNoNeed},
	{"broker.heartbeat.", whyNoNeed},
	{"controller.", whyNoNeed},
	{"cordoned.log.dirs", whyNoNeed},
	{"delete.records.", whyNoNeed},
	{"early.start.listeners", whyNoNeed},
	{"fetch.", whyNoNeed},
	{"initial.broker.registration.", whyNoNeed},
	{"internal.", whyNoNeed},
	{"log.dir.failure.", whyNoNeed},
	{"log.index.size.", whyNoNeed},
	{"log.initial.task.", whyNoNeed},
	{"log.preallocate", whyNoNeed},
	{"log.segment.delete.", whyNoNeed},
	{"max.incremental.fetch.", whyNoNeed},
	{"max.request.partition.", whyNoNeed},
	{"num.replica.alter.", whyNoNeed},
	{"offset.metadata.", whyNoNeed},
	{"producer.purgatory.", whyNoNeed},
	{"queued.max.", "memory for requests is derived from barnabas.memory.limit.bytes"},
	{"request.timeout.", whyNoNeed},
	{"server.max.startup.", whyNoNeed},
	{"socket.", whyNoNeed},
	{"telemetry.", whyNoNeed},
	{"unstable.", whyNoNeed},
}
