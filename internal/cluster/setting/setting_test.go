package setting

import (
	"math"
	"slices"
	"strings"
	"testing"
)

func TestDefinitionsAreConsistent(t *testing.T) {
	for _, d := range slices.Concat(Topics(), Groups(), Brokers()) {
		if d.Type == 0 || d.Valid.Check == nil || !strings.HasSuffix(d.Help, ".") {
			t.Errorf("%s needs a type, a rule and a sentence of help", d.Name)
			continue
		}
		rule := d.Valid
		if d.File.Valid != nil { // only the file may be able to name the default
			rule = *d.File.Valid
		}
		if err := rule.Check(d.Default); d.Default != "" && (err != nil || d.Canonical(d.Default) != d.Default) {
			t.Errorf("%s: default %q is invalid or not canonical: %v", d.Name, d.Default, err)
		}
		if d.Type == Int && d.Valid.Max > math.MaxInt32 {
			t.Errorf("%s: the range exceeds the type", d.Name)
		}
		if _, ofBroker := Brokers().Find(d.Name); !ofBroker && (d.ClusterWide || d.HiddenUnlessSet) {
			t.Errorf("%s sets a field that applies only to broker settings", d.Name)
		}
	}
}

func TestKeysAreUnique(t *testing.T) {
	owners := map[string]*Definition{}
	for _, d := range slices.Concat(Topics(), Groups(), Brokers()) {
		keys := []string{d.Name}
		if d.Broker != "" && d != LegacyAssignment && d != LegacySides { // their broker keys have their own definitions
			keys = append(keys, d.Broker)
		}
		for _, key := range keys {
			if other := owners[key]; other != nil && other != d {
				t.Errorf("%s and %s both define %s", other.Name, d.Name, key)
			}
			owners[key] = d
		}
	}
}

func TestStoredValues(t *testing.T) {
	for _, c := range []struct {
		d      *Definition
		text   string
		usable bool
	}{
		{RetentionMs, "-1", true}, {RetentionMs, " 5 ", true}, {RetentionMs, "-2", false}, {RetentionMs, "7d", false},
		{SegmentBytes, "2147483647", true}, {SegmentBytes, "2147483648", false},
		{MaxMessageBytes, "2147483647", true}, // above what the APIs accept
		{MaxConnectionsPerIP, "0", true},      // valid in Kafka and in the file
		{CleanupPolicy, "Compact", true}, {UncleanLeaderElectionEnable, "yes", false},
	} {
		if usable := c.d.Usable(c.text); usable != c.usable {
			t.Errorf("%s=%s: usable is %t", c.d.Name, c.text, usable)
		}
	}
}

type row map[string]string

func (r row) Get(key string) (string, bool) { text, ok := r[key]; return text, ok }

func TestPrecedence(t *testing.T) {
	const after, difference = "log.message.timestamp.after.max.ms", "message.timestamp.difference.max.ms"
	s := Sources{Topic: row{"message.timestamp.after.max.ms": "1", difference: "4"}, Broker: row{after: "2"}, Cluster: row{after: "3"}, File: row{after: "5"}}
	want := []Value{{"message.timestamp.after.max.ms", "1", FromTopic}, {after, "2", FromBroker}, {after, "3", FromCluster},
		{difference, "4", FromDefault}, {after, "5", FromFile}, {after, "3600000", FromDefault}}
	if got := s.Values(MessageTimestampAfterMaxMs); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// Every stored value is either in force or explained.
func TestStoredValuesAreInForceOrExplained(t *testing.T) {
	for _, c := range []struct {
		in        Source
		key, text string
		ignored   bool
		why       string
	}{
		{FromTopic, "retention.ms", "5", false, ""},
		{FromTopic, "retention.ms", "7d", true, "invalid"},
		{FromTopic, "max.message.bytes", "2147483647", false, "limited to 104857600"},
		{FromTopic, "preallocate", "FALSE", false, ""},
		{FromTopic, "preallocate", "true", false, "grow as they are written"},
		{FromTopic, "confluent.key", "x", true, "unknown"},
		{FromBroker, "unclean.leader.election.enable", "false", false, ""},
		{FromBroker, "transactional.id.expiration.ms", "5", true, "cluster-wide"},
		{FromCluster, "transactional.id.expiration.ms", "5", false, ""},
		{FromCluster, "log.retention.hours", "5", true, "not dynamic"},
		{FromBroker, "listener.name.external.max.connections", "5", true, "not dynamic"},
		{FromBroker, "max.connections.per.ip.overrides", "example.org:5", true, "not an IP address"},
	} {
		why := WhyNotInForce(c.in, c.key, c.text)
		if Ignored(c.in, c.key, c.text) != c.ignored || (why == "") != (c.why == "") || !strings.Contains(why, c.why) {
			t.Errorf("%+v: ignored %t, %q", c, Ignored(c.in, c.key, c.text), why)
		}
		if d, ok := stored(c.in, c.key); ok {
			r := row{c.key: c.text}
			s := map[Source]Sources{FromTopic: {Topic: r}, FromBroker: {Broker: r}, FromCluster: {Cluster: r}}[c.in]
			if inForce := s.Values(d)[0].Source == c.in; inForce == c.ignored {
				t.Errorf("%+v: resolves to %v", c, s.Values(d))
			}
		}
	}
}
