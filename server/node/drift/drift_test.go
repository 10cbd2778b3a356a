package drift

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

const (
	scram       = "listeners=SASL_PLAINTEXT://:9092 sasl.enabled.mechanisms=SCRAM-SHA-512 "
	ssl         = "listeners=SSL://:9092 ssl.keystore.location=keys.pem "
	acls        = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer "
	plain       = scram + "sasl.enabled.mechanisms=PLAIN listener.name.sasl_plaintext.plain.sasl.jaas.config=M\trequired\tuser_alice=\"hunter2\""
	oauth       = scram + "sasl.enabled.mechanisms=OAUTHBEARER sasl.oauthbearer.jwks.endpoint.url=file:///keys sasl.oauthbearer.expected.issuer=a sasl.oauthbearer.allow.unverified.audience=true "
	noZooKeeper = "zookeeper.port=-1 "
)

func parse(t *testing.T, settings string) config.Config {
	t.Helper()
	keys := map[string]string{}
	for _, pair := range split(settings, " ") {
		key, value, _ := strings.Cut(pair, "=")
		keys[key] = value
	}
	c, err := config.Parse(keys, "kafka1")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func valuesFor(t *testing.T, settings string) Values {
	return describeConfig(parse(t, settings), nil, nil).values()
}

var laxerCases = []struct{ key, lax, strict string }{
	{"listeners", "", scram},
	{"listeners", "", ssl},
	{"listeners", ssl + "ssl.client.auth=requested", ssl + "ssl.client.auth=required"},
	{"listeners", scram + "listeners=SASL_PLAINTEXT://:9092,PLAINTEXT://:9093", scram + "listeners=SASL_PLAINTEXT://:9092,PLAINTEXT://localhost:9093"},
	{"listeners", "listeners=IN://:9092 listener.security.protocol.map=IN:PLAINTEXT", scram + "listeners=IN://:9092 listener.security.protocol.map=IN:SASL_PLAINTEXT"},
	{"sasl.enabled.mechanisms", scram + "listener.name.sasl_plaintext.sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512", scram},
	{"sasl.jaas.config", plain + "\tuser_bob=\"x\";", plain + ";"},
	{"sasl.oauthbearer.expected.audience", oauth, oauth + "sasl.oauthbearer.expected.audience=kafka"},
	{"authorizer.class.name", "", acls},
	{"super.users", acls + "super.users=User:b;User:a", acls + "super.users=User:a"},
	{"allow.everyone.if.no.acl.found", acls + "allow.everyone.if.no.acl.found=true", acls},
	{"zookeeper.port", scram, scram + noZooKeeper},
	{"zookeeper.set.acl", scram + "zookeeper.set.acl=false", scram},
	{"zookeeper.skipacl", "zookeeper.skipacl=true", ""},
	{"log.retention.ms", "log.retention.ms=1000", "log.retention.ms=-1"},
	{"log.retention.bytes", "log.retention.bytes=999", "log.retention.bytes=1000"},
	{"log.cleanup.policy", "log.cleanup.policy=compact,delete", "log.cleanup.policy=compact"},
	{"log.segment.delete.delay.ms", "", "log.segment.delete.delay.ms=60000"},
	{"unclean.leader.election.enable", "unclean.leader.election.enable=true", ""},
	{"delete.topic.enable", "", "delete.topic.enable=false"},
	{"offsets.retention.minutes", "", "offsets.retention.minutes=100000"},
	{"backup.retention.ms", "object.storage.url=file:///b", "object.storage.url=file:///b backup.retention.ms=-1"},
}

func TestOnlyTheLaxerNodeIsRefused(t *testing.T) {
	for _, c := range laxerCases {
		lax, strict := Member{ID: 1, Values: valuesFor(t, c.lax)}, Member{ID: 2, Values: valuesFor(t, c.strict)}
		if got := Objections(lax.Values, []Member{strict, {ID: 3}}); len(got) == 0 || !strings.HasPrefix(got[0], c.key+" is ") {
			t.Errorf("%+v: objections to the laxer node: %q", c, got)
		}
		if got := Objections(strict.Values, []Member{lax}); got != nil {
			t.Errorf("%+v: objections to the stricter node: %q", c, got)
		}
		if got := Objections(lax.Values, []Member{lax, strict}); got != nil {
			t.Errorf("%+v: objections during a rolling change: %q", c, got)
		}
		if got := Differences([]Member{lax, strict}); got[c.key] == "" {
			t.Errorf("%+v: differences: %q", c, got)
		}
	}
}

func TestEquivalentSettingsDoNotDiffer(t *testing.T) {
	for a, b := range map[string]string{
		acls + "super.users=User:a;User:b":     "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer super.users=User:b;User:a",
		"listeners=PLAINTEXT://kafka2:9093":    "listeners=IN://:9092 listener.security.protocol.map=IN:PLAINTEXT",
		"log.cleanup.policy=delete,compact":    "log.cleanup.policy=compact,delete",
		"process.roles=controller":             noZooKeeper + "log.retention.ms=-1",
		"offsets.retention.minutes=10080":      "",
		"object.storage.url=file:///a/backup/": "object.storage.url=file:///a/backup",
	} {
		if got := Differences([]Member{{Values: valuesFor(t, a)}, {Values: valuesFor(t, b)}}); len(got) > 0 {
			t.Errorf("%q and %q: %q", a, b, got)
		}
	}
}

func TestControllersStandInOnlyForBrokersThatAreDown(t *testing.T) {
	lax, strict := valuesFor(t, ""), valuesFor(t, acls)
	for name, c := range map[string]struct {
		members []Member
		refused bool
	}{
		"first broker":       {[]Member{{1, true, strict}}, false},
		"brokers are down":   {[]Member{{1, true, strict}, {2, false, nil}}, true},
		"minimal controller": {[]Member{{1, true, lax}, {2, false, strict}}, true},
	} {
		if got := Objections(lax, c.members); (got != nil) != c.refused {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestValuesHoldNoSecrets(t *testing.T) {
	got := fmt.Sprint(valuesFor(t, plain+"; delegation.token.secret.key=hunter2 sasl.jaas.config=hunter2"))
	if strings.Contains(got, "hunter2") || !strings.Contains(got, "alice") {
		t.Error(got)
	}
}

func TestRulesNameRealKeys(t *testing.T) {
	for _, r := range rules {
		if !slices.ContainsFunc(config.Keys(), func(k config.Key) bool { return k.Name == r.key }) {
			t.Errorf("%s is not a key", r.key)
		}
	}
}

func TestValuesAreComparedByMeaning(t *testing.T) {
	for _, c := range []struct {
		key, a, b string
		same      bool
	}{
		{keyCertificateRules, "RULE:^CN=(.*),O=a$/$1/L, DEFAULT", "RULE:^CN=(.*),O=a$/$1/L,DEFAULT", true},
		{keyCertificateRules, "DEFAULT,", "", true},
		{keyCertificateRules, "RULE:^CN=(.*), O=a$/$1/", "RULE:^CN=(.*),O=a$/$1/", false},
		{keyCertificateRules, "RULE:a/b/,DEFAULT", "DEFAULT,RULE:a/b/", false},
		{keyKerberosRules, "RULE:[1:$1] , DEFAULT", "RULE:[1:$1],DEFAULT", true},
		{"log.retention.ms", "9223372036854775807", "-1", true},
		{"log.retention.bytes", " 0100", "100", true},
		{"unclean.leader.election.enable", "true", "TRUE", true},
		{keyPlainUsers, "007", "7", false},
	} {
		a, b := Member{ID: 1, Values: Values{c.key: c.a}}, Member{ID: 2, Values: Values{c.key: c.b}}
		objections, differences := Objections(a.Values, []Member{b}), Differences([]Member{a, b})
		if (len(objections) == 0) != c.same || (len(differences) == 0) != c.same {
			t.Errorf("%+v: objections %q, differences %q", c, objections, differences)
		}
	}
}
