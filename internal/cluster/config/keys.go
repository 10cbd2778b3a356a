package config

import "github.com/barnabas-mq/barnabas/internal/cluster/setting"

// kind is the syntax of a value.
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
	kNumber        // a non-negative float, at most max unless that is 0
)

// spec declares one key. A key with ignoredWhy set is validated, then ignored with that warning.
type spec struct {
	name       string
	kind       kind
	def        string // in the form of the file
	min, max   int64  // for numbers and durations (in the key's bare unit)
	help       string
	ignoredWhy string
	kafka      string // how the key differs from Kafka's, apart from its default and range
	clamp      bool   // Kafka accepts values outside [min, max]: the nearest is used, with a warning
	// perMechanism allows Kafka's prefix listener.name.<name>.<mechanism>. before the key.
	perMechanism bool
	oneOf        []string // the valid values of a text
	lenient      bool     // version 0.4.0 ignored the key, so an invalid value is only a warning
	mayBeEmpty   bool     // an empty value turns off what a migration has taken over
}

// requiresValue reports whether an empty value is an error, as it would silently select a default.
func (s spec) requiresValue() bool {
	switch {
	case s.mayBeEmpty:
		return false
	case s.def != "":
		return true
	}
	return s.kind != kText && s.kind != kList
}

const (
	maxInt32 = 1<<31 - 1
	maxInt64 = 1<<63 - 1
)

// DefaultDataDir is the default of log.dirs.
const DefaultDataDir = "barnabas-data"

// MaxBatchBytes is partition.MaxBatchBytes.
const MaxBatchBytes = setting.MaxBatchBytes

// known indexes specs by name.
var known = func() map[string]spec {
	byName := map[string]spec{}
	for _, s := range specs {
		byName[s.name] = s
	}
	return byName
}()

// specs is every key that is known by its full name.
var specs = append(derivedSpecs(), fileOnlySpecs...)

// fileOnlySpecs declares the keys that internal/cluster/setting does not supply. A setting that can also be
// changed at run time, for a broker, topic or group, belongs there.
var fileOnlySpecs = []spec{
	// Identity.
	{name: "node.id", kind: kInt, min: -1, max: maxInt32, help: "Broker ID of this node. If it is unset or -1, the cluster assigns one."},
	{name: "broker.id", kind: kInt, min: -1, max: maxInt32, help: "Synonym of node.id."},
	{name: "process.roles", kind: kList,
		help:  "With controller alone, the node can vote and serves the ZooKeeper and admin ports, but holds no partitions and opens no Kafka listener.",
		kafka: "Any node can become a Raft voter, and the Raft leader is a broker whenever one is ready."},
	{name: "barnabas.cluster.id", kind: kText,
		help: "Cluster ID of 22 characters, or from-secret to derive it from barnabas.cluster.secret. " +
			"If unset, cluster init generates one."},
	{name: "barnabas.directory.id", kind: kText, help: "ID of the data directory. If unset, it is generated at the first start."},
	{name: "barnabas.voters", kind: kList,
		help: "Initial Raft voters of a cluster that starts without cluster init, each as DIRECTORY_ID@host:port."},
	{name: "barnabas.join", kind: kList, help: "Cluster addresses (host:port) of the nodes through which a new node joins."},
	{name: "barnabas.token", kind: kText, help: "Join token printed by barnabas cluster token. Needed only until the node has joined."},
	{name: "barnabas.cluster.secret", kind: kText,
		help: "Secret of at least 22 random characters, shared by the nodes in barnabas.voters. " +
			"They derive their cluster certificates from it."},
	{name: "metadata.log.max.record.bytes.between.snapshots", kind: kInt, def: "4194304", min: 1, max: maxInt32, clamp: true,
		help: "Minimum growth of the metadata log between snapshots. " +
			"Half this amount is retained for lagging nodes, and at least 32 MiB unless it is below the default."},
	{name: "barnabas.voter.replace.after", kind: kMillis, def: "600000", min: 0, max: maxInt64,
		help: "Time a Raft voter may be unreachable before another node replaces it as a voter. 0 disables replacement."},
	{name: "barnabas.replace", kind: kBool, def: "false",
		help: "Start with an empty data directory in place of the permanently lost broker that had this node.id."},
	{name: "barnabas.allow.different.settings", kind: kBool, def: "false",
		help: "Let a new node join although its settings admit clients or delete data that the other nodes would not."},
	{name: "barnabas.maintenance", kind: kBool, def: "false",
		help: "Serve only health checks and leave the data unopened, so that commands that need a stopped broker can run in its container."},

	// Directories and listeners.
	{name: "log.dirs", kind: kList, def: DefaultDataDir, help: "Data directories. The first also holds the metadata log.",
		kafka: "Kafka's data directories must first be imported with barnabas migrate."},
	{name: "log.dir", kind: kList, help: "Data directories, if log.dirs is unset."},
	{name: "listeners", kind: kList, def: "PLAINTEXT://:9092", help: "Addresses to bind for Kafka clients, each as NAME://host:port."},
	{name: "advertised.listeners", kind: kList,
		help: "Addresses published to clients, each as NAME://host:port. Defaults to listeners. " +
			"An empty host means the machine's host name."},
	{name: "listener.security.protocol.map", kind: kList,
		help: "Security protocol of each listener, as NAME:PROTOCOL with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."},
	{name: "inter.broker.listener.name", kind: kText, help: "Must name an advertised listener; it has no other effect.",
		kafka: "Replication uses cluster.port."},
	{name: "security.inter.broker.protocol", kind: kText, ignoredWhy: whyNodes},
	// TLS. The prefix listener.name.<name>. sets a key for one listener.
	{name: "ssl.keystore.location", kind: kText,
		help: "Key store with the broker's private key and certificate chain. Reloaded when the file changes."},
	{name: "ssl.keystore.password", kind: kText, help: "Password of the key store."},
	{name: "ssl.keystore.type", kind: kText, help: "Format of the key store: PEM, PKCS12 or JKS. Detected if unset."},
	{name: "ssl.key.password", kind: kText, help: "Password of the private key in the key store. Defaults to ssl.keystore.password."},
	{name: "ssl.keystore.key", kind: kText,
		help: "Private key in PEM format, instead of ssl.keystore.location. " +
			"Reloaded if a config provider reads it from a file."},
	{name: "ssl.keystore.certificate.chain", kind: kText, help: "Certificate chain for ssl.keystore.key, in PEM format."},
	{name: "ssl.truststore.location", kind: kText, help: "Trust store used to verify client certificates. Reloaded when the file changes."},
	{name: "ssl.truststore.password", kind: kText, help: "Password of the trust store. Optional for JKS."},
	{name: "ssl.truststore.type", kind: kText, help: "Format of the trust store: PEM, PKCS12 or JKS. Detected if unset."},
	{name: "ssl.truststore.certificates", kind: kText, help: "Trusted certificates in PEM format, instead of ssl.truststore.location."},
	{name: "ssl.client.auth", kind: kText,
		help: "TLS client authentication: none, requested or required. " +
			"A SASL_SSL listener uses only its per-listener value."},
	{name: "ssl.principal.mapping.rules", kind: kText,
		help: "Rules that map a certificate's distinguished name to a user name: " +
			"RULE:pattern/replacement/ with an optional L or U to change case, or DEFAULT for the whole name."},
	{name: "ssl.enabled.protocols", kind: kList, help: "TLS versions to accept. Defaults to TLSv1.2 and TLSv1.3.",
		kafka: "The insecure TLSv1 and TLSv1.1 are offered only if they are listed. SSLv3 is skipped."},
	{name: "ssl.cipher.suites", kind: kList, help: "Cipher suites to accept up to TLS 1.2. Defaults to those that Go considers secure.",
		kafka: "Suites with RSA key exchange, 3DES, RC4 or CBC_SHA256 are offered only if they are listed. " +
			"Those that Go lacks, such as DHE, are skipped. TLS 1.3 suites are not configurable."},
	{name: "sasl.enabled.mechanisms", kind: kList,
		help: "Authentication mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI. " +
			"Defaults to GSSAPI if a Kerberos login module is configured."},
	{name: "barnabas.initial.user", kind: kText, help: "SCRAM user that the node creates at startup if the cluster has none."},
	{name: "barnabas.initial.user.password.file", kind: kText,
		help: "File whose first line is the password of barnabas.initial.user. It is read only to create the user."},
	// OAUTHBEARER.
	{name: "sasl.oauthbearer.jwks.endpoint.url", kind: kText, perMechanism: true,
		help:  "Location of the identity provider's JSON Web Key Set (JWKS): a file, http or https URL.",
		kafka: "Required for OAUTHBEARER: unsigned tokens are not accepted."},
	{name: "sasl.oauthbearer.jwks.endpoint.refresh.ms", kind: kMillis, def: "3600000", min: 1, max: maxInt64, perMechanism: true,
		help: "Interval between JWKS fetches. A token signed with an unknown key also triggers one."},
	{name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", kind: kMillis, def: "100", min: 0, max: maxInt64, perMechanism: true,
		help: "Initial backoff after a failed JWKS fetch."},
	{name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", kind: kMillis, def: "10000", min: 0, max: maxInt64, perMechanism: true,
		help: "Maximum backoff between JWKS fetch attempts."},
	{name: "sasl.oauthbearer.expected.audience", kind: kList, perMechanism: true, help: "Accepted values of an OAuth token's aud claim.",
		kafka: "Required unless sasl.oauthbearer.allow.unverified.audience is set; optional in Kafka 3."},
	{name: "sasl.oauthbearer.expected.issuer", kind: kText, perMechanism: true, help: "Required value of an OAuth token's iss claim.",
		kafka: "Required unless sasl.oauthbearer.allow.unverified.issuer is set; optional in Kafka 3."},
	{name: "sasl.oauthbearer.allow.unverified.audience", kind: kBool, def: "false", perMechanism: true,
		help: "Accept OAuth tokens for any audience if sasl.oauthbearer.expected.audience is unset."},
	{name: "sasl.oauthbearer.allow.unverified.issuer", kind: kBool, def: "false", perMechanism: true,
		help: "Accept OAuth tokens from any issuer if sasl.oauthbearer.expected.issuer is unset. " +
			"Signatures are still verified."},
	{name: "sasl.oauthbearer.clock.skew.seconds", kind: kInt, def: "30", min: 0, max: maxInt32, perMechanism: true,
		help: "Allowed difference between the clocks of the identity provider and the broker."},
	{name: "sasl.oauthbearer.scope.claim.name", kind: kText, def: "scope", perMechanism: true,
		help: "Name of the claim that holds an OAuth token's scope."},
	{name: "sasl.oauthbearer.sub.claim.name", kind: kText, def: "sub", perMechanism: true,
		help: "Name of the claim that holds an OAuth token's user name."},
	{name: "sasl.kerberos.service.name", kind: kText, perMechanism: true,
		help: "Kerberos service name of the broker: kafka for the principal kafka/host@REALM."},
	{name: "sasl.kerberos.principal.to.local.rules", kind: kList, def: "DEFAULT", perMechanism: true,
		help: "Rules that map Kerberos principals to user names, in auth_to_local syntax. " +
			"DEFAULT takes the first component of principals in the broker's realm."},
	{name: "sasl.server.callback.handler.class", kind: kText, perMechanism: true, ignoredWhy: needsMechanism},
	{name: "sasl.oauthbearer.jwt.validator.class", kind: kText, perMechanism: true,
		help: "OAuth token validator. Only the class names of Kafka's built-in validators are accepted."},
	{name: "sasl.jaas.config", kind: kText, perMechanism: true, ignoredWhy: needsMechanism},
	{name: "connections.max.reauth.ms", kind: kMillis, def: "0", min: -1, max: maxInt64, perMechanism: true, clamp: true,
		help: "Lifetime of a SASL session, after which the client must reauthenticate or reconnect. 0 means no limit."},
	{name: "connection.failed.authentication.delay.ms", kind: kMillis, def: "100", max: maxInt32,
		help: "Delay before the response to a failed authentication, to slow down password guessing."},
	{name: "delegation.token.secret.key", kind: kText,
		help: "Secret that enables and signs delegation tokens. Must be the same on all nodes."},
	{name: "delegation.token.master.key", kind: kText, help: "Synonym of delegation.token.secret.key."},
	{name: "delegation.token.max.lifetime.ms", kind: kMillis, def: "604800000", min: 1, max: maxInt64,
		help: "Maximum lifetime of a delegation token, including renewals."},
	{name: "delegation.token.expiry.time.ms", kind: kMillis, def: "86400000", min: 1, max: maxInt64,
		help: "Time after which a delegation token expires unless it is renewed."},
	{name: "delegation.token.expiry.check.interval.ms", kind: kMillis, def: "3600000", min: 1, max: maxInt64,
		help: "Interval between removals of expired delegation tokens."},
	{name: "authorizer.class.name", kind: kText,
		help: "Enables authorization by ACLs. " +
			"Accepts the full class name of Kafka's SimpleAclAuthorizer, AclAuthorizer or StandardAuthorizer.",
		kafka: "Custom classes are refused."},
	{name: "super.users", kind: kText, help: "Principals that bypass authorization, separated by semicolons: User:alice;User:bob."},
	{name: "allow.everyone.if.no.acl.found", kind: kBool, def: "false", help: "Allow all access to resources that have no ACL."},
	{name: "host.name", kind: kText, help: "Address to bind for Kafka clients, if listeners is unset."},
	{name: "port", kind: kInt, def: "9092", min: 0, max: 65535, help: "Port for Kafka clients, if listeners is unset."},
	{name: "advertised.host.name", kind: kText, help: "Host published to clients, if advertised.listeners is unset."},
	{name: "advertised.port", kind: kInt, min: 0, max: 65535, help: "Port published to clients, if advertised.listeners is unset."},
	{name: "cluster.port", kind: kInt, def: "7946", min: 0, max: 65535,
		help: "Port for Raft, replication and other traffic between nodes."},
	{name: "cluster.listener", kind: kHostPort, help: "Address (host:port) to bind for traffic between nodes. Overrides cluster.port."},
	{name: "cluster.advertised.listener", kind: kHostPort,
		help: "Address (host:port) at which other nodes reach this one, if it differs from the bound address."},
	{name: "cluster.certificate", kind: kText,
		help: "PEM file with the private key, certificate and trusted CAs for traffic between nodes. " +
			"If unset, the cluster issues its own certificates."},
	{name: "zookeeper.port", kind: kInt, def: "2181", min: -1, max: 65535, help: "Port for ZooKeeper clients. -1 disables it."},
	{name: "zookeeper.listener", kind: kHostPort, help: "Address (host:port) to bind for ZooKeeper clients. Overrides zookeeper.port."},
	{name: "zookeeper.chroots", kind: kList,
		help: "Chroot paths that ZooKeeper clients use, such as /kafka, in addition to the one in zookeeper.connect."},
	{name: "zookeeper.enforcequota", kind: kBool, def: "false",
		help: "Reject znode writes that exceed a hard ZooKeeper quota (setquota -N or -B)."},
	{name: "zookeeper.skipacl", kind: kText, def: "no",
		help: "Set to yes to store znode ACLs without enforcing them. Kafka ACLs and zookeeper.set.acl still apply."},
	{name: superDigestKey, kind: kText, help: "Digest identity that bypasses znode ACLs, as user:base64(sha1(user:password))."},
	{name: "readonlymode.enabled", kind: kBool, def: "false",
		help: "Serve ZooKeeper clients that request read-only mode while there is no quorum."},
	{name: "4lw.commands.whitelist", kind: kList,
		help: "ZooKeeper four-letter words to serve in addition to srvr, or * for all. " +
			"Defaults to all except wchc and wchp."},
	{name: "zookeeper.sasl.jaas.config", kind: kText,
		help: "Login modules for SASL authentication on the ZooKeeper port: " +
			"DigestLoginModule with user_NAME options, Krb5LoginModule, or both. " +
			"Overrides the Server section of the JAAS file."},
	{name: "zookeeper.set.acl", kind: kBool,
		help: "Require ZooKeeper clients to authenticate before they read credentials or change Kafka's znodes outside /consumers. " +
			"Defaults to true where Kafka clients must authenticate at the ZooKeeper port's address."},
	{name: "zookeeper.exists.checks.acl", kind: kBool, def: "true",
		help: "Require Read permission in a znode's ACL for exists and for watch events, as ZooKeeper does since 3.8.4 and 3.9.2. " +
			"A cluster that is migrated from an earlier ZooKeeper defaults to false. Kafka ACLs and zookeeper.set.acl apply either way."},
	{name: "zookeeper.sasl.required", kind: kBool, def: "false",
		help: "Reject ZooKeeper clients that do not authenticate with SASL (sessionRequireClientSASLAuth)."},
	{name: "zookeeper.predictable.passwords", kind: kBool, def: "true",
		help: "On a migrated node, until migrate finish, give new ZooKeeper sessions the passwords that ZooKeeper would. " +
			"Anyone can compute those from the session ID, but only such sessions survive a rollback. " +
			"Other nodes always use random passwords."},
	{name: "zookeeper.min.session.timeout.ms", kind: kMillis, def: "4000", min: 1, max: maxInt32,
		help: "Minimum session timeout granted to a ZooKeeper client (minSessionTimeout)."},
	{name: "zookeeper.max.session.timeout.ms", kind: kMillis, def: "40000", min: 1, max: maxInt32,
		help: "Maximum session timeout granted to a ZooKeeper client (maxSessionTimeout)."},
	{name: "admin.port", kind: kInt, def: "8080", min: -1, max: 65535,
		help: "HTTP port for the web console, health checks, metrics and the admin API. -1 disables it."},
	{name: "admin.listener", kind: kHostPort,
		help: "Address (host:port) to bind for the web console, health checks, metrics and the admin API. " +
			"Overrides admin.port."},
	{name: "barnabas.console", kind: kBool, def: "true", help: "Serve the web console on the admin port."},
	{name: "barnabas.console.anonymous", kind: kBool, def: "false",
		help: "Show the web console, with its records, to other hosts without authentication, as far as User:ANONYMOUS has permission. " +
			"Describe on the cluster then reveals all names of topics and groups to them, also in the metrics and the admin API."},
	{name: "barnabas.console.changes", kind: kBool,
		help: "Allow changes through the web console. " +
			"If unset, they are allowed when users authenticate or the admin port is bound to loopback."},
	{name: "barnabas.console.hosts", kind: kList,
		help: "Additional host names under which browsers may open the web console, such as that of a load balancer or a Kubernetes Service."},
	{name: "barnabas.console.schemas", kind: kText,
		help: "Directory of schemas with which the web console decodes records, named like orders-value.avsc or orders-key.proto."},
	{name: "barnabas.console.schema.registry", kind: kText, help: "URL of a Schema Registry with which the web console decodes records."},
	{name: "barnabas.slow.request.ms", kind: kMillis, def: "1000", max: maxInt32,
		help: "Log requests that take longer than this, with a breakdown of the time. 0 disables the log."},

	// Topics and logs.
	{name: "num.partitions", kind: kInt, def: "1", min: 1, max: 100000, help: "Default number of partitions of a new topic."},
	{name: "max.partitions", kind: kInt, def: "50000", min: 1, max: maxInt32, help: "Maximum number of partitions in the cluster."},
	{name: "default.replication.factor", kind: kInt, def: "min(3, brokers)", min: 1, max: 32767,
		help: "Default replication factor of a new topic."},
	{name: "auto.create.topics.enable", kind: kBool, def: "true", help: "Create a topic automatically when a client first refers to it."},
	{name: "delete.topic.enable", kind: kBool, def: "true", help: "Allow topics to be deleted."},
	{name: "log.retention.check.interval.ms", kind: kMillis, def: "300000", min: 1, max: maxInt64,
		help: "Interval between checks for log segments to delete."},
	{name: "log.cleaner.enable", kind: kBool, def: "true", help: "Run log compaction for topics whose cleanup policy includes compact."},
	{name: "flush.on.ack", kind: kBool, def: "true",
		help: "Sync records to disk before acknowledging an acks=all write. " +
			"If false, writes are acknowledged from the page cache, as in Kafka."},

	// Object storage.
	{name: storeURLKey, kind: kText,
		help: "Object store for backups and tiered topics, the same on all nodes: " +
			"file:///DIRECTORY, s3://BUCKET/PREFIX?region=REGION for AWS, or s3://BUCKET/PREFIX?endpoint=https://HOST:PORT. " +
			"Add addressing=path or addressing=virtual to choose the request style. If unset, both features are off."},
	{name: storeCredentialsKey, kind: kText, def: "static", oneOf: []string{"static", "environment", "file", "instance"},
		help: "Source of S3 credentials: static (object.storage.access.key.id), environment (AWS_ACCESS_KEY_ID), " +
			"file (the AWS shared credentials file and AWS_PROFILE) " +
			"or instance (the role of the EC2 instance, ECS task or EKS pod). " +
			"There is no fallback."},
	{name: storeAccessKey, kind: kText, help: "Access key ID of static S3 credentials."},
	{name: storeSecretKey, kind: kText, help: "Secret access key of static S3 credentials."},
	{name: storeEncryptionKey, kind: kText, oneOf: []string{"sse-s3", "sse-kms"},
		help: "Server-side encryption to request for each object. If unset, the bucket's default applies."},
	{name: storeKMSKey, kind: kText, help: "KMS key for sse-kms. If unset, the store uses its default key."},
	{name: storeCAKey, kind: kText, help: "PEM file with the CAs that verify the S3 endpoint. Defaults to the system's CAs."},
	{name: "object.storage.timeout.ms", kind: kMillis, def: "30000", min: 100, max: 3_600_000,
		help: "Time after which a request to the object store that makes no progress is abandoned."},
	{name: "object.storage.cache.bytes", kind: kInt, min: 4 << 20, max: maxInt64,
		help: "Memory for records read from the object store. If unset, it is derived from the node's memory limit."},
	{name: "backup.interval.ms", kind: kMillis, def: "60000", min: 100, max: 86_400_000, help: "Interval between recovery points."},
	{name: "backup.retention.ms", kind: kMillis, def: "604800000", min: -1, max: maxInt64,
		help: "Age at which recovery points are deleted; -1 means no limit. The newest complete point is always kept. " +
			"Deleted records can stay in the object store for a day longer than this, and compacted ones for twice as long."},
	{name: "backup.delete.delay.ms", kind: kMillis, def: "3600000", min: 0, max: maxInt64,
		help: "Minimum time for which an object stays in the store after its last reference is gone, so that reads in progress can finish."},
	{name: tieringKey, kind: kBool, help: "If true, the node refuses to start without object.storage.url.",
		kafka: "object.storage.url alone enables tiered storage. Storage plug-ins are not loaded."},
	{name: copyQuotaKey, kind: kInt, def: "9223372036854775807", min: 1, max: maxInt64,
		help: "Maximum rate at which a broker uploads records to the object store. " +
			"By default, uploads slow down only for the sake of producers.",
		kafka: "Also limits backups."},
	{name: fetchQuotaKey, kind: kInt, def: "9223372036854775807", min: 1, max: maxInt64,
		help: "Maximum rate at which a broker reads records from the object store for consumers."},

	// Sockets.
	{name: "socket.send.buffer.bytes", kind: kInt, def: "-1", min: -1, max: maxInt32, clamp: true,
		help: "Send buffer (SO_SNDBUF) of client sockets. -1 uses the operating system's default."},
	{name: "socket.receive.buffer.bytes", kind: kInt, def: "-1", min: -1, max: maxInt32, clamp: true,
		help: "Receive buffer (SO_RCVBUF) of client sockets. -1 uses the operating system's default."},
	{name: "socket.request.max.bytes", kind: kInt, def: "104857600", min: 1024, max: maxInt32, help: "Maximum size of a Kafka request."},
	{name: "connections.max.idle.ms", kind: kMillis, def: "600000", min: 1, max: maxInt64,
		help: "Time after which an idle Kafka client connection is closed. A negative value means no limit."},
	{name: "quota.window.num", kind: kInt, def: "11", min: 1, max: 1000, clamp: true,
		help: "Number of samples over which client quotas are measured."},
	{name: "quota.window.size.seconds", kind: kInt, def: "1", min: 1, max: 86400, clamp: true,
		help: "Length of each sample for client quotas."},
	{name: "controller.quota.window.num", kind: kInt, def: "11", min: 1, max: 1000, clamp: true,
		help: "Number of samples over which the controller_mutation_rate quota is measured."},
	{name: "controller.quota.window.size.seconds", kind: kInt, def: "1", min: 1, max: 86400, clamp: true,
		help: "Length of each sample for the controller_mutation_rate quota."},
	{name: "quota.producer.default", kind: kInt, def: "9223372036854775807", min: 1, max: maxInt64,
		help: "Produce quota, in bytes per second, of each client ID that has no other quota."},
	{name: "quota.consumer.default", kind: kInt, def: "9223372036854775807", min: 1, max: maxInt64,
		help: "Fetch quota, in bytes per second, of each client ID that has no other quota."},
	{name: "fetch.max.bytes", kind: kInt, def: "57671680", min: 1024, max: maxInt32,
		help: "Maximum amount of data in a response to a consumer. A larger first batch is still returned."},
	{name: "replica.fetch.max.bytes", kind: kInt, def: "1048576", min: 0, max: maxInt32,
		help: "Amount of data a follower fetches per partition and request. A larger first batch is still replicated."},

	// Groups.
	{name: "group.initial.rebalance.delay.ms", kind: kMillis, def: "1000", min: 0, max: maxInt32,
		help: "Time the first rebalance of a classic group waits for more members. " +
			"The wait is extended while members keep joining."},
	{name: "group.min.session.timeout.ms", kind: kMillis, def: "6000", min: 1, max: maxInt32, clamp: true,
		help: "Minimum session timeout that a member of a classic group may request."},
	{name: "group.max.session.timeout.ms", kind: kMillis, def: "1800000", min: 1, max: maxInt32,
		help: "Maximum session timeout that a member of a classic group may request."},
	{name: "group.max.size", kind: kInt, def: "2147483647", min: 1, max: maxInt32, help: "Maximum number of members in a classic group."},
	{name: rebalanceProtocolsKey, kind: kList,
		help:  "Protocols that new groups may use: classic, and any of consumer and streams. If unset, all are enabled.",
		kafka: "Groups that already use a disabled protocol continue."},
	{name: "group.consumer.max.size", kind: kInt, def: "2147483647", min: 1, max: maxInt32,
		help: "Maximum number of members in a consumer group (KIP-848)."},
	{name: "replica.selector.class", kind: kText,
		help: "Set to RackAwareReplicaSelector to let consumers fetch from an in-sync replica in their client.rack. " +
			"If unset, they fetch from the leader.",
		kafka: "Custom classes are ignored."},
	{name: "group.consumer.migration.policy", kind: kText, def: "bidirectional",
		help: "Allowed online conversions between classic and KIP-848 groups: bidirectional, upgrade, downgrade or disabled."},
	{name: "group.streams.max.size", kind: kInt, def: "2147483647", min: 1, max: maxInt32,
		help: "Maximum number of members in a streams group."},
	{name: "group.share.max.size", kind: kInt, def: "200", min: 1, max: 1000, help: "Maximum number of members in a share group."},
	{name: "group.share.max.share.sessions", kind: kInt, def: "2000", min: 1, max: maxInt32, clamp: true,
		help:  "Maximum number of share sessions of one user on a broker.",
		kafka: "All users together may have up to twice as many."},
	{name: "offsets.retention.minutes", kind: kMinutes, def: "10080", min: 1, max: maxInt32,
		help: "Time that committed offsets are retained after a group becomes empty."},
	{name: "offsets.retention.check.interval.ms", kind: kMillis, def: "600000", min: 1, max: maxInt64,
		help: "Interval between checks for expired committed offsets."},
	{name: "barnabas.scrub.bytes.per.second", kind: kInt, def: "8388608", min: 0, max: maxInt64,
		help: "Read rate of the scrub that detects and repairs corrupt records. " +
			"A pass begins every three days, which the default allows up to about 2 TB. 0 disables it."},
	{name: "barnabas.offsets.topic", kind: kBool, def: "true",
		help: "Export committed offsets to the topic __consumer_offsets, for tools that read it."},
	{name: "barnabas.offsets.topic.format", kind: kInt, def: "3", min: 1, max: 3,
		help: "Value schema version in __consumer_offsets: 3 as in Kafka 2.1 and later, or 1 for the tools of Kafka 0.9 to 2.0. " +
			"Those of 0.8.2 can read neither, and those before 0.10.1 read offsets but not group metadata."},
	{name: "offsets.topic.num.partitions", kind: kInt, def: "50", min: 1, max: 10000, clamp: true,
		help: "Number of partitions of __consumer_offsets."},
	{name: "offsets.topic.replication.factor", kind: kInt, def: "3", min: 1, max: 32767,
		help: "Replication factor of __consumer_offsets, limited to the number of brokers."},
	{name: "offsets.topic.segment.bytes", kind: kInt, def: "104857600", min: 14, max: maxInt32, clamp: true,
		help: "Segment size of __consumer_offsets."},

	// Transactions.
	{name: "transaction.max.timeout.ms", kind: kMillis, def: "900000", min: 1, max: maxInt32,
		help: "Maximum transaction timeout that a producer may request."},

	// Sources of configuration.
	{name: "config.providers", kind: kList,
		help: "Names of the config providers that resolve ${name:path:key} in values. " +
			"Set config.providers.NAME.class to Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider.",
		kafka: "A reference that cannot be resolved stops the start."},
	{name: "java.security.auth.login.config", kind: kText,
		help: "JAAS file with the sections KafkaServer or LISTENER.KafkaServer, and Server or Client for the ZooKeeper port. " +
			"Defaults to the system property of this name in KAFKA_OPTS."},
	{name: "zookeeper.config.file", kind: kText, help: "A zoo.cfg with settings for the ZooKeeper port. Broker keys override it."},
	{name: "barnabas.config.strict", kind: kBool, def: "false",
		help: "Confirm that the configuration applies as it is written, including KAFKA_ variables, to a data directory of release 0.1.0. " +
			"It has no effect on other nodes."},

	// Resources.
	{name: "barnabas.memory.limit.bytes", kind: kInt, def: "0", max: maxInt64,
		help: "Memory limit of the node, at least 128 MiB. Buffer pools and the Go memory limit are derived from it. " +
			"0 uses the cgroup limit, or the machine's memory if that is lower."},
	{name: "barnabas.metrics.max.partitions", kind: kInt, def: "5000", max: maxInt32,
		help: "Largest cluster partition count at which /metrics includes per-partition series by default. " +
			"?partitions=true or false overrides it for one scrape."},

	// The replacement for jmx_exporter.
	{name: "barnabas.jmx.exporter.listener", kind: kHostPort, mayBeEmpty: true,
		help: "Address (host:port or :port) at which the node serves Kafka's metrics as the jmx_exporter agent does. " +
			"If it is unset, the port is closed."},
	{name: "barnabas.jmx.exporter.rules", kind: kText,
		help: "Path of jmx_exporter's YAML file. If it is unset, metrics have the agent's default names."},
	{name: "barnabas.jmx.exporter.version", kind: kText,
		help: "Version of jmx_exporter whose metric names the node reproduces. Defaults to 0.20.0."},
	{name: "barnabas.jmx.exporter.request.versions", kind: kBool, def: "false",
		help: "Give the RequestsPerSec MBeans a version property, as Kafka 2.0 and later do."},

	// Replication and failover.
	{name: "replica.lag.time.max.ms", kind: kMillis, def: "10000", min: 100, max: maxInt64, clamp: true,
		help: "A follower that has not caught up with the leader's log end for this long is removed from the ISR."},
	{name: "strict.min.isr.enable", kind: kBool, def: "true",
		help: "Hold the high watermark while the ISR is smaller than min.insync.replicas (KIP-966). " +
			"Set to false to let consumers read acks=1 records in that state, as Kafka 1.1 and 2.8 do; " +
			"partitions then keep no eligible leader replicas."},
	{name: "cluster.heartbeat.timeout.ms", kind: kMillis, def: "800", min: 100, max: 60_000,
		help: "Time without a heartbeat from the Raft leader after which a voter starts an election. " +
			"A longer one lets the controller outlast pauses, but ZooKeeper clients get no responses while a silent one is replaced. " +
			"Use the same value on all nodes."},
	{name: "cluster.election.timeout.ms", kind: kMillis, def: "30000", min: 1000, max: 600_000,
		help: "Maximum time a Raft candidate waits for votes to be written to disk. " +
			"A rejected candidate retries sooner."},
	{name: "broker.session.timeout.ms", kind: kMillis, def: "6000", min: 2000, max: 600_000, clamp: true,
		help: "Time without a broker heartbeat after which the controller fences the broker."},
	{name: "disk.stall.timeout.ms", kind: kMillis, def: "7000", min: 1000, max: 3_600_000,
		help: "Time a disk operation may be pending before its log directory goes offline. " +
			"For the first directory, the node lets the other nodes take over."},
	{name: "slow.broker.probation.max.ms", kind: kMillis, def: "1800000", min: 10_000, max: 86_400_000,
		help: "Longest time for which the disk of a demoted broker must be fast before the broker returns. " +
			"The time starts at 10 s and quadruples with each relapse within an hour."},
	{name: "cluster.failover.wait.for.lease", kind: kBool, def: "false",
		help: "Wait for broker.session.timeout.ms before moving a broker's partitions, even if its process seems to have exited. " +
			"Prevents stale reads if a proxy between the nodes closes and then refuses connections while the broker runs. " +
			"Set it on all nodes."},
	{name: "auto.leader.rebalance.enable", kind: kBool, def: "true",
		help: "Move partition leadership back to preferred replicas automatically."},
	{name: "leader.imbalance.check.interval.seconds", kind: kInt, def: "300", min: 1, max: maxInt32, clamp: true,
		help: "Interval between checks for leader imbalance."},
	{name: "leader.imbalance.per.broker.percentage", kind: kInt, def: "10", min: 0, max: 100, clamp: true,
		help: "Percentage of a broker's preferred partitions that other brokers may lead before leadership is rebalanced."},
	{name: "broker.rack", kind: kText,
		help: "Rack or availability zone of the broker. " +
			"A partition's replicas are spread over as many racks as possible."},

	// Kafka keys that have no effect.
	{name: "zookeeper.connect", kind: kText, ignoredWhy: "only the chroot path is used; " + whyNoZK},
	{name: "controller.quorum.voters", kind: kText, ignoredWhy: whyQuorum},
	{name: "controller.quorum.bootstrap.servers", kind: kText, ignoredWhy: whyQuorum},
	{name: "controller.listener.names", kind: kList,
		ignoredWhy: "controller listeners are not opened: nodes communicate over cluster.port"},
	{name: setting.NumNetworkThreads.Name, kind: kText, ignoredWhy: whyGo},
	{name: setting.NumIOThreads.Name, kind: kText, ignoredWhy: whyGo},
	{name: setting.NumRecoveryThreadsPerDataDir.Name, kind: kText, ignoredWhy: whyGo},
	{name: setting.NumReplicaFetchers.Name, kind: kText, ignoredWhy: whyGo},
	{name: setting.BackgroundThreads.Name, kind: kText, ignoredWhy: whyGo},
	{name: "broker.id.generation.enable", kind: kBool, ignoredWhy: "the cluster always assigns an ID if node.id is unset"},
	{name: "reserved.broker.max.id", kind: kText, ignoredWhy: whyNoNeed},
	{name: "inter.broker.protocol.version", kind: kText,
		ignoredWhy: "the cluster uses feature levels instead: see `barnabas cluster level`"},
}
