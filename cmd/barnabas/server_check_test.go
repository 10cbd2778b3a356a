package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// checkProperties runs `server --check` on a valid file, and returns its standard output and error.
func checkProperties(t *testing.T, properties string, flags ...string) (stdout, stderr string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.properties")
	err := os.WriteFile(file, []byte("log.dirs="+t.TempDir()+"\n"+properties), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	var out, log bytes.Buffer
	cmd := serverCommand()
	cmd.SetArgs(append([]string{file, "--check"}, flags...))
	cmd.SetOut(&out)
	cmd.SetErr(&log)
	err = cmd.Execute()
	if err != nil {
		t.Fatalf("%s: %v", properties, err)
	}
	return out.String(), log.String()
}

func expectLines(t *testing.T, output string, want ...string) {
	t.Helper()
	for _, line := range want {
		if !slices.Contains(strings.Split(output, "\n"), line) {
			t.Errorf("no line %q in\n%s", line, output)
		}
	}
}

func TestCheckShowsTheValuesInForce(t *testing.T) {
	const store = "object.storage.url=s3://bucket/a?endpoint=https://s3.test:9000&region=eu-west-1"
	const rules = "ssl.principal.mapping.rules=RULE:^CN=(.*?),OU=a.b$/$1/L,DEFAULT"
	for properties, want := range map[string][]string{
		"":                                           {"listeners=PLAINTEXT://:9092", "zookeeper.listener=:2181"},
		"port=9192\nadvertised.host.name=a.test":     {"advertised.listeners=PLAINTEXT://a.test:9192"},
		"zookeeper.connect=zk:2181/kafka":            {"zookeeper.chroots=/kafka"},
		"replica.lag.time.max.ms=30s":                {"replica.lag.time.max.ms=30000"},
		"broker.session.timeout.ms=1":                {"broker.session.timeout.ms=2000"},
		"log.retention.hours=30m":                    {"log.retention.hours=0.5"},
		"log.retention.hours=2147483647":             {"log.retention.hours=2147483647"},
		"log.retention.hours=9\nlog.retention.ms=-1": {"log.retention.hours=-1", "log.retention.ms=-1"},
		"log.retention.minutes=90s":                  {"log.retention.minutes=1.5"},
		"log.roll.hours=90m":                         {"log.roll.hours=1.5"},
		"log.roll.jitter.hours=15m":                  {"log.roll.jitter.hours=0.25"},
		"offsets.retention.minutes=90s":              {"offsets.retention.minutes=1.5"},
		"broker.rack=a # the first zone":             {"broker.rack=a # the first zone"},
		`barnabas.console.schemas=C:\temp`:           {`barnabas.console.schemas="C:\temp"`},
		store + "\nobject.storage.credentials=file":  {store},
		rules: {rules},
	} {
		out, _ := checkProperties(t, properties)
		if !strings.HasPrefix(out, "the configuration is valid\n") {
			t.Errorf("%q: the output begins with %.40q", properties, out)
		}
		expectLines(t, out, want...)
	}
}

func TestCheckShowsTheSourceThatWinsAndNoUnusedKeys(t *testing.T) {
	t.Setenv("KAFKA_NUM_PARTITIONS", "2")
	out, _ := checkProperties(t, "num.partitions=1\nnode.id=1\nnum.io.threads=8\nadmin.port=-1", "--node.id", "3")
	expectLines(t, out, "num.partitions=2", "node.id=3", "admin.port=-1")
	for _, key := range []string{"num.io.threads", "max.partitions", "admin.listener"} {
		if strings.Contains(out, key) {
			t.Errorf("%s is ignored, unset or off, but appears in\n%s", key, out)
		}
	}
}

// Each secret below contains "sesame".
func TestCheckShowsNoSecrets(t *testing.T) {
	const (
		plain = "listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=PLAIN\n"
		login = `a.PlainLoginModule required user_alice="sesame";`
		jaas  = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
		env   = "config.providers=env\n" +
			"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
		s3 = "object.storage.url=s3://bucket?region=eu-west-1\nobject.storage.secret.access.key=sesame\n"
	)
	t.Setenv("PROVIDED", "sesame")
	jaasFile := filepath.Join(t.TempDir(), "jaas.conf")
	err := os.WriteFile(jaasFile, []byte("KafkaServer { "+login+" };"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ properties, want string }{
		{"ssl.keystore.password=sesame\nssl.truststore.password=sesame", "ssl.keystore.password=(hidden)"},
		{"listener.name.a.ssl.key.password=sesame", "listener.name.a.ssl.key.password=(hidden)"},
		{"listener.name.a.ssl.keystore.key=sesame", "listener.name.a.ssl.keystore.key=(hidden)"},
		{"barnabas.token=sesame", "barnabas.token=(hidden)"},
		{"barnabas.cluster.secret=sesame-sesame-sesame-sesame", "barnabas.cluster.secret=(hidden)"},
		{"delegation.token.master.key=sesame", "delegation.token.master.key=(hidden)"},
		{plain + jaas + "=" + login, jaas + "=(hidden)"},
		{plain + "java.security.auth.login.config=" + jaasFile, "java.security.auth.login.config=" + jaasFile},
		{"zookeeper.sasl.jaas.config=" + login, "zookeeper.sasl.jaas.config=(hidden)"},
		{"zookeeper.DigestAuthenticationProvider.superDigest=super:sesameAAAAAAAAAAAAAAAAAAAAA=",
			"zookeeper.digestauthenticationprovider.superdigest=(hidden)"},
		{s3 + "object.storage.access.key.id=sesame", "object.storage.access.key.id=(hidden)"},
		{"barnabas.console.schema.registry=https://a:sesame@b.test", "barnabas.console.schema.registry=(hidden)"},
		{"sasl.oauthbearer.jwks.endpoint.url=https://a.test/sesame", "sasl.oauthbearer.jwks.endpoint.url=(hidden)"},
		{"sasl.oauthbearer.expected.issuer=https://a:x@sesame/@b.test/c?sig=sesame",
			"sasl.oauthbearer.expected.issuer=https://(hidden)@b.test/c?(hidden)"},
		{env + "broker.rack=${env:PROVIDED}", "broker.rack=(hidden)"},
		{"broker.rack=a\\\nssl.keystore.key=sesame", "broker.rack=assl.keystore.key=(hidden)"},
		{"broker.rack=a ssl.key.password: sesame", "broker.rack=a ssl.key.password: (hidden)"},
		{"broker.rack=" + login, "broker.rack=a.PlainLoginModule (hidden)"},
		{`cluster.certificate=-----BEGIN PRIVATE KEY-----\nsesame`, "cluster.certificate=-----BEGIN (hidden)"},
		{"sasl.jaas.config=" + login + "\nzookeeper.ssl.keystore.password=sesame\nunknown=sesame",
			"admin.listener=:8080"},
	} {
		out, log := checkProperties(t, c.properties)
		expectLines(t, out, c.want)
		if strings.Contains(out+log, "sesame") {
			t.Errorf("%s: the secret appears in\n%s%s", c.properties, log, out)
		}
	}
	out, log := checkProperties(t, "", "--token", "sesame", "--override", "ssl.key.password=sesame")
	if strings.Contains(out+log, "sesame") {
		t.Errorf("the secret of a flag appears in\n%s%s", log, out)
	}
}

// A new key whose name suggests a secret must be hidden, or be listed here.
func TestKeysThatAreNamedLikeSecretsAreHidden(t *testing.T) {
	public := []string{
		"barnabas.initial.user.password.file", "object.storage.credentials", "object.storage.kms.key.id",
	}
	for _, k := range config.Keys() {
		suspect := slices.ContainsFunc(strings.Split(k.Name, "."), func(word string) bool {
			return slices.Contains([]string{"password", "secret", "token", "key", "credentials", "jaas"}, word)
		})
		if !suspect || k.Type != "STRING" || slices.Contains(public, k.Name) {
			continue
		}
		shown := valueInForce(config.Config{}, config.Setting{Name: k.Name, Value: "sesame"})
		if shown != hiddenValue {
			t.Errorf("--check shows the value of %s", k.Name)
		}
	}
}

func TestCheckReadsTheRulesOfJMXExporter(t *testing.T) {
	for text, valid := range map[string]bool{"rules: [{pattern: '.*'}]": true, "rules: [{pattern: '('}]": false} {
		file := filepath.Join(t.TempDir(), "rules.yml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := printCheck(new(bytes.Buffer), config.Config{JMXExporter: config.JMXExporter{Listen: ":7071", Rules: file}})
		if (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}
