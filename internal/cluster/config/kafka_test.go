package config

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var kafkaVersions = []string{"0.8.2.2", "1.1.1", "2.8.2", "3.9.1"}

// recorded returns the lines of one kind that testdata/Record.java printed for a version of Kafka.
func recorded(t *testing.T, version, kind string) (rows [][]string) {
	t.Helper()
	text, err := os.ReadFile("testdata/kafka-" + version + ".tsv")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if fields := strings.Split(line, "\t"); fields[0] == kind {
			rows = append(rows, fields[1:])
		}
	}
	if len(rows) < 20 {
		t.Fatalf("Kafka %s: only %d lines of kind %s", version, len(rows), kind)
	}
	return rows
}

func settingOf(c Config, key string) Setting {
	if i := slices.IndexFunc(c.Settings, func(s Setting) bool { return s.Name == key }); i >= 0 {
		return c.Settings[i]
	}
	return Setting{}
}

func sameValue(kind, ours, kafka string) bool {
	if kind == "DOUBLE" {
		a, errA := strconv.ParseFloat(ours, 64)
		b, errB := strconv.ParseFloat(strings.TrimSuffix(kafka, "d"), 64)
		return errA == nil && errB == nil && a == b
	}
	return strings.EqualFold(strings.Join(splitList(ours), ","), strings.Join(splitList(kafka), ","))
}

// refusedOnPurpose lists the values that Kafka's parser accepts and ours does not.
var refusedOnPurpose = []struct{ why, keys, values string }{
	{"a Java plug-in that affects security", `alter.config.policy.class.name authorizer.class.name create.topic.policy.class.name principal.builder.class security.providers
		ssl.engine.factory.class ssl.keymanager.algorithm ssl.provider ssl.trustmanager.algorithm`, "x|java.lang.Object"},
	{"needs object.storage.url", "remote.log.storage.system.enable", "TRUE"},
	{"a negative count, port or duration", `advertised.port broker.session.timeout.ms default.replication.factor group.initial.rebalance.delay.ms group.max.session.timeout.ms
		group.min.session.timeout.ms leader.imbalance.check.interval.seconds leader.imbalance.per.broker.percentage log.cleaner.delete.retention.ms
		log.cleaner.io.max.bytes.per.second log.cleaner.max.compaction.lag.ms log.cleaner.min.cleanable.ratio log.cleaner.min.compaction.lag.ms
		log.message.timestamp.difference.max.ms node.id port sasl.oauthbearer.clock.skew.seconds sasl.oauthbearer.jwks.endpoint.refresh.ms
		sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.ms`, "-1|-2"},
	{"too small to serve clients", `connections.max.idle.ms default.replication.factor group.max.session.timeout.ms sasl.oauthbearer.jwks.endpoint.refresh.ms
		socket.request.max.bytes`, "0|1|+050"},
	{"too large to serve clients", "advertised.port default.replication.factor group.min.session.timeout.ms min.insync.replicas num.partitions port", "2147483647"},
	{"not a ratio", "log.cleaner.min.cleanable.ratio", "1e7"},
	{"a guess would affect security or retention", "log.cleanup.policy sasl.kerberos.principal.to.local.rules sasl.oauthbearer.scope.claim.name sasl.oauthbearer.sub.claim.name", "|x"},
}

// Every value that Kafka's parser accepts has the same effective value here, gets a warning, or is refused on purpose.
func TestKeysMatchKafka(t *testing.T) {
	used, compared := map[string]bool{}, map[[2]string]bool{}
	onPurpose := func(key, input string) bool {
		for _, r := range refusedOnPurpose {
			if slices.Contains(strings.Fields(r.keys), key) && slices.Contains(strings.Split(r.values, "|"), input) {
				used[r.why+key] = true
				return true
			}
		}
		return false
	}
	for _, version := range kafkaVersions {
		for _, row := range recorded(t, version, "key") {
			key, kind := strings.ToLower(row[0]), row[1]
			for _, answer := range row[3:] {
				if compared[[2]string{key, answer}] { // most answers are the same in several versions
					continue
				}
				compared[[2]string{key, answer}] = true
				input, want, changed := strings.Cut(answer, "=>")
				if !changed || want == "?" {
					want = strings.TrimPrefix(input, "+0")
				}
				c, err := Parse(map[string]string{key: input}, "box")
				got, warned := settingOf(c, key), slices.Contains(notes(c), key)
				switch {
				case err != nil:
					if !onPurpose(key, input) || !strings.Contains(err.Error(), key) {
						t.Errorf("Kafka %s accepts %s=%q: %v", version, key, input, err)
					}
				case slices.Contains(c.Notes, Note{key, unknownKey}):
					t.Errorf("Kafka %s knows %s", version, key)
				case warned || got.Sensitive && got.Given || input == "":
				case !got.Given || !sameValue(kind, got.Value, want):
					t.Errorf("Kafka %s reads %s=%q as %q; here it is %q, without a warning", version, key, input, want, got.Value)
				}
			}
		}
	}
	for _, r := range refusedOnPurpose {
		for key := range strings.FieldsSeq(r.keys) {
			if !used[r.why+key] {
				t.Errorf("%s is no longer refused: %s", key, r.why)
			}
		}
	}
}

// Synonyms, lists and listeners resolve to what Kafka derives from them.
func TestScenariosMatchKafka(t *testing.T) {
	millis := func(d time.Duration) string {
		if d == Unlimited {
			return "-1"
		}
		return fmt.Sprint(d.Milliseconds())
	}
	endpoints := func(listeners []Listener) string {
		var all []string
		for _, l := range listeners {
			all = append(all, l.String()+"/"+l.Protocol)
		}
		return strings.Join(all, ",")
	}
	for _, version := range kafkaVersions {
		keys := recorded(t, version, "key")
		for _, row := range recorded(t, version, "file") {
			given := values(strings.Split(row[0], "|")...)
			c, err := Parse(given, "")
			if err != nil {
				t.Errorf("Kafka %s accepts %s: %v", version, row[0], err)
				continue
			}
			for _, k := range keys {
				delete(given, k[0])
			}
			if len(given) > 0 { // this version ignores some of the keys
				continue
			}
			got := map[string]string{
				"logRetentionTimeMillis": millis(c.Log.RetentionTime), "logRollTimeMillis": millis(c.Log.RollAfter), "logRollTimeJitterMillis": millis(c.Log.RollJitter),
				"logDirs": strings.Join(c.DataDirs, ","), "listeners": endpoints(c.Listeners), "advertisedListeners": endpoints(c.Advertised),
				"logMessageTimestampBeforeMaxMs": millis(c.Log.TimestampBeforeMax), "logMessageTimestampAfterMaxMs": millis(c.Log.TimestampAfterMax),
			}
			for name, want := range values(row[1:]...) {
				if strings.HasPrefix(want, "-") { // Kafka 0.8 does not normalize unlimited retention
					want = "-1"
				}
				if got[name] != want {
					t.Errorf("%s: %s is %q, in Kafka %s %q", row[0], name, got[name], version, want)
				}
			}
		}
	}
}
