package ignored

import (
	"os"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file says why Kafka ignores a line of server.properties that a barnabas node would apply. An entry is that
// line as each of them parses it: e.java is Kafka's reading, e.node the node's, and e.key the normalized key. The
// zero Reason means that Kafka applies the line too.

// Kafka is a broker that uses ZooKeeper.
type Kafka struct {
	Release       kafkameta.Release
	SASLListeners []string // their names, in lower case
}

// addedKeys has the keys that affect a node, under the release that added them, unless Kafka 0.8.2 has them. A
// final dot stands for all keys with that prefix. The releases are those of the tags in Kafka's repository.
var addedKeys = map[kafkameta.Release][]string{
	"0.9.0": {
		"advertised.listeners", "allow.everyone.if.no.acl.found", "authorizer.class.name", "compression.type",
		"group.max.session.timeout.ms", "group.min.session.timeout.ms", "listeners", "quota.consumer.default",
		"quota.producer.default", "quota.window.", "sasl.kerberos.", "ssl.", "super.users", "zookeeper.set.acl",
	},
	"0.10.0": {
		"broker.rack", "log.message.format.version", "log.message.timestamp.difference.max.ms",
		"log.message.timestamp.type", "sasl.enabled.mechanisms",
	},
	"0.10.1": {"log.cleaner.min.compaction.lag.ms"},
	"0.10.2": {"inter.broker.listener.name", "listener.name.", "listener.security.protocol.map"},
	"0.11.0": {"group.initial.rebalance.delay.ms", "transaction.max.timeout.ms", "transactional.id.expiration.ms"},
	"1.1":    {"delegation.token."},
	"2.0":    {"log.message.downconversion.enable"},
	"2.1":    {"connection.failed.authentication.delay.ms"},
	"2.2":    {"connections.max.reauth.ms", "group.max.size", "ssl.principal.mapping.rules"},
	"2.3":    {"config.providers", "config.providers.", "log.cleaner.max.compaction.lag.ms", "max.connections"},
	"2.4":    {"replica.selector.class"},
	"2.5":    {"fetch.max.bytes"},
	"2.7":    {"controller.quota.window.", "ssl.keystore.certificate.chain", "ssl.keystore.key", "ssl.truststore.certificates"},
	"2.8":    {"controller.listener.names", "delegation.token.secret.key", "node.id", "process.roles"},
	"3.0":    {"metadata.log.max.record.bytes.between.snapshots", "remote.log.storage.system.enable"},
	"3.1":    {"sasl.oauthbearer."},
	"3.4":    {"producer.id.expiration.ms"},
	"3.5":    {"group.consumer."},
	"3.6":    {"log.local.retention.", "log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms"},
	"3.7":    {"group.coordinator.rebalance.protocols"},
	"3.8": {
		"compression.gzip.level", "compression.lz4.level", "compression.zstd.level", "group.consumer.migration.policy",
		"remote.log.manager.copy.max.bytes.per.second", "remote.log.manager.fetch.max.bytes.per.second",
	},
	"3.9": {"group.share."},
	afterZooKeeper: {
		"group.share.max.share.sessions", "group.streams.", "max.decompressed.message.bytes",
		"sasl.oauthbearer.allow.unverified.", "sasl.oauthbearer.jwt.validator.class",
	},
}

// afterZooKeeper stands for all releases that cannot be migrated.
const afterZooKeeper kafkameta.Release = "4.0"

// removedIn30 are the keys that Kafka 3.0 dropped.
var removedIn30 = []string{"advertised.host.name", "advertised.port", "host.name", "port", "quota.consumer.default", "quota.producer.default"}

var (
	// listenerKey matches a key for one listener. The groups are its name, a SASL mechanism and the plain key.
	listenerKey = lazyregexp.New(`^listener\.name\.([^.]+)\.(?:(plain|scram-sha-256|scram-sha-512|gssapi|oauthbearer)\.)?(.+)$`)
	// principalKey matches the keys whose values name users.
	principalKey = lazyregexp.New(`^super\.users$|\.principal\..*\.rules$`)
)

// IsSpelledForKafka reports whether Kafka can know a key in this spelling. Only the name of a config provider
// may have capitals.
func IsSpelledForKafka(key string) bool {
	return key == config.NormalizeKey(key) || strings.HasPrefix(key, "config.providers.")
}

func (k Kafka) reason(e entry) Reason {
	isKeyIntact := e.java.Key == e.node.Key
	isValueGarbled := e.java.Value != e.node.Value
	switch {
	case isOfZooKeeper(e.key):
		return k.Ignores(e.key)
	case !isKeyIntact || !IsSpelledForKafka(e.node.Key):
		return e.misspelling(e.key)
	case isValueGarbled && principalKey.MatchString(e.key):
		return Reason{Why: `it reads the value as ISO-8859-1, in which the names differ unless they have escapes such as \u00fc`}
	case isValueGarbled && slices.Contains([]string{"log.dirs", "log.dir"}, e.key) && !allExist(e.java.Value):
		return Reason{Why: `it reads the value as ISO-8859-1, and after a rollback would start on other directories, ` +
			`unless their names have escapes such as \u00fc`}
	}
	return k.Ignores(e.key)
}

func allExist(dirs string) bool {
	return !slices.ContainsFunc(strings.Split(dirs, ","), func(dir string) bool {
		_, err := os.Stat(javaconf.Trim(dir))
		return err != nil && javaconf.Trim(dir) != ""
	})
}

// Ignores returns why the broker ignores a key in lower case, however it is given.
func (k Kafka) Ignores(key string) Reason {
	first := k.firstRelease(key)
	switch {
	case isOfZooKeeper(key):
		return Reason{Why: "the key is ZooKeeper's"}
	case key == javaconf.JAASProperty:
		return Reason{Why: "it reads this key only as a system property"}
	case key == kafkameta.SessionTimeoutKey:
		return Reason{Why: "the key applies only to KRaft"}
	case slices.Contains(removedIn30, key) && !k.Release.Before("3.0"):
		return Reason{Why: "release 3.0 removed the key"}
	case first == afterZooKeeper:
		return Reason{Why: "no release with ZooKeeper has the key"}
	case k.Release.Before(first):
		return Reason{Why: "the setting came with release " + string(first), NeedsLaterRelease: true}
	}
	return Reason{}
}

// firstRelease returns the oldest release that applies a key, or "" if that is 0.8.2 or the key is not Kafka's.
func (k Kafka) firstRelease(key string) (first kafkameta.Release) {
	atLeast := func(r kafkameta.Release) {
		if first.Before(r) {
			first = r
		}
	}
	if m := listenerKey.FindStringSubmatch(key); m != nil {
		listener, mechanism, plain := m[1], m[2], m[3]
		atLeast(k.firstRelease(plain))
		if mechanism != "" {
			atLeast("1.1")
		}
		if plain == "ssl.client.auth" && slices.Contains(k.SASLListeners, listener) { // KIP-684
			atLeast("2.8")
		}
	}
	covers := func(name string) bool {
		isPrefix := strings.HasSuffix(name, ".") && strings.HasPrefix(key, name)
		return name == key || isPrefix
	}
	for release, names := range addedKeys {
		if slices.ContainsFunc(names, covers) {
			atLeast(release)
		}
	}
	return first
}
