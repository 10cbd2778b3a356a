// Package drift compares the settings that all nodes of a cluster should share; drift is a difference
// between them. Each node applies its own file, so one with other values can admit clients, or delete
// data on all replicas, that the others would not. See docs/dev/design/membership.md.
//
// Values holds one node's settings, without secrets. Objections and Differences compare them.
// Service exchanges them with the other nodes. Defaults gives a new node those of an adopted cluster.
//
// A value is laxer than another if it admits clients or deletes data that the other does not. A value that
// is laxer than every member's is an objection to a node's joining; any other difference is only reported.
// An adopted cluster is one that was migrated from Kafka, and keeps some of Kafka's defaults. A controller-only
// node holds no partitions, and takes some settings from the brokers (BrokerSettings).
package drift

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Keys whose values are summaries, or that decide whether other keys apply.
const (
	keyListeners     = "listeners"
	keyMechanisms    = "sasl.enabled.mechanisms"
	keyPlainUsers    = "sasl.jaas.config"
	keyTrustStore    = "ssl.truststore.location"
	keyIssuer        = "sasl.oauthbearer.expected.issuer"
	keyAudience      = "sasl.oauthbearer.expected.audience"
	keyAuthorizer    = "authorizer.class.name"
	keySuperUsers    = "super.users"
	keyAllowEveryone = "allow.everyone.if.no.acl.found"
	keyZooKeeperPort = "zookeeper.port"
	keySkipACL       = "zookeeper.skipacl"
	keySetACL        = "zookeeper.set.acl"
	keyReplication   = "default.replication.factor"
	keyStore         = "object.storage.url"
	keyTokenSecret   = "delegation.token.secret.key"

	keyCertificateRules = "ssl.principal.mapping.rules"
	keyKerberosRules    = "sasl.kerberos.principal.to.local.rules"
)

// rule describes one setting that should be equal on all nodes.
type rule struct {
	key string
	// applies reports whether the setting has an effect on a node. nil means always.
	applies func(*description) bool
	// laxer reports whether value a admits clients or deletes data that value b does not. It is nil
	// for a setting whose differences are only reported.
	laxer func(a, b string) bool
}

var rules = []rule{
	// Who is admitted.
	{keyListeners, nil, hasLaxerListener},
	{keyMechanisms, (*description).hasSASL, hasMore},
	{keyPlainUsers, offers("PLAIN"), hasMore},
	{keyIssuer, offers("OAUTHBEARER"), acceptsMore},
	{keyAudience, offers("OAUTHBEARER"), acceptsMore},
	{keyKerberosRules, offers("GSSAPI"), differs},
	{keyTrustStore, (*description).asksForCertificates, hasMore},
	{keyCertificateRules, (*description).asksForCertificates, differs},
	{keyAuthorizer, nil, only("")},
	{keySuperUsers, (*description).hasAuthorizer, hasMore},
	{keyAllowEveryone, (*description).hasAuthorizer, only("true")},
	{keyZooKeeperPort, (*description).restrictsClients, only(open)},
	{keySetACL, (*description).servesZooKeeper, only("false")},
	{"zookeeper.sasl.required", (*description).servesZooKeeper, only("false")},
	{keySkipACL, (*description).servesZooKeeper, only("yes")},
	{keyTokenSecret, (*description).hasSASL, nil},
	{"connections.max.reauth.ms", (*description).hasSASL, nil},

	// What is deleted.
	{setting.RetentionMs.Broker, (*description).isBroker, isLower},
	{setting.RetentionBytes.Broker, (*description).isBroker, isLower},
	{setting.CleanupPolicy.Broker, (*description).isBroker, hasMore},
	{setting.DeleteRetentionMs.Broker, (*description).isBroker, isLower},
	{setting.MinCompactionLagMs.Broker, (*description).isBroker, isLower},
	{setting.FileDeleteDelayMs.Broker, (*description).isBroker, isLower},
	{setting.MessageTimestampType.Broker, (*description).isBroker, only("CreateTime")}, // a producer's old timestamp expires at once
	{"log.cleaner.enable", (*description).isBroker, only("true")},
	{setting.UncleanLeaderElectionEnable.Broker, nil, only("true")},
	{"delete.topic.enable", nil, only("true")},
	{"offsets.retention.minutes", nil, isLower},
	{"backup.retention.ms", (*description).hasStore, isLower},

	// What clients can rely on, whichever node serves them.
	{keyStore, nil, nil},
	{setting.MinInSyncReplicas.Broker, (*description).isBroker, nil},
	{setting.MaxMessageBytes.Broker, (*description).isBroker, nil},
	{setting.MaxCompactionLagMs.Broker, (*description).isBroker, nil},
	{setting.ProducerIDExpirationMs.Name, (*description).isBroker, nil},
	{setting.TransactionalIDExpirationMs.Name, (*description).isBroker, nil},
	{"flush.on.ack", (*description).isBroker, nil},
	{"auto.create.topics.enable", (*description).isBroker, nil},
	{keyReplication, (*description).isBroker, nil},
	{"num.partitions", (*description).isBroker, nil},
	{"broker.session.timeout.ms", nil, nil},
	{"cluster.heartbeat.timeout.ms", nil, nil},
}

func differs(a, b string) bool { return a != b }

// only compares a setting that has one lax value.
func only(lax string) func(a, b string) bool {
	return func(a, b string) bool { return a == lax && b != lax }
}

// isLower compares two limits, where a negative one is unlimited.
func isLower(a, b string) bool {
	x, errA := strconv.ParseInt(a, 10, 64)
	y, errB := strconv.ParseInt(b, 10, 64)
	return errA == nil && errB == nil && x >= 0 && (y < 0 || x < y)
}

// hasMore reports whether set a has an item that set b lacks.
func hasMore(a, b string) bool { return !containsAll(split(b, setSeparator), split(a, setSeparator)) }

// acceptsMore is hasMore for sets that can contain anyValue.
func acceptsMore(a, b string) bool { return hasMore(anyValue, b) && hasMore(a, b) }

// hasLaxerListener reports whether a client could use one of the listeners in a, but none in b.
func hasLaxerListener(a, b string) bool {
	return slices.ContainsFunc(split(a, setSeparator), func(own string) bool {
		return !slices.ContainsFunc(split(b, setSeparator), func(other string) bool {
			return containsAll(requirements(own), requirements(other))
		})
	})
}

// requirements lists what a listener, as summarized in Values, demands of a client.
func requirements(listener string) []string {
	all := []string{"SASL", "SSL", withCertificates, onLoopback}
	return slices.DeleteFunc(all, func(r string) bool { return !strings.Contains(listener, r) })
}

func containsAll(all, some []string) bool {
	return !slices.ContainsFunc(some, func(item string) bool { return !slices.Contains(all, item) })
}
