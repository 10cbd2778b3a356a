package configload

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func expectEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

func expectLoadError(t *testing.T, s Sources, want string) {
	t.Helper()
	if _, err := s.Load(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one with %q", err, want)
	}
}

func expectNotes(t *testing.T, c config.Config, want int) {
	t.Helper()
	if len(c.Notes) != want {
		t.Errorf("notes = %v, want %d", c.Notes, want)
	}
}

// gatherValues returns the merged keys and values of the sources, before validation.
func gatherValues(t *testing.T, name, text string, env []string, args ...string) map[string]string {
	t.Helper()
	rc, err := sourcesOf(t, name, text, env, args...).gather()
	if err != nil {
		t.Fatal(err)
	}
	return rc.values
}

// sourcesOf returns a file with the name and text, KEY=VALUE environment variables, and flags.
func sourcesOf(t *testing.T, name, text string, env []string, args ...string) Sources {
	t.Helper()
	file := ""
	if name != "" {
		file = writeFile(t, name, text)
	}
	for _, kv := range env {
		k, v, _ := strings.Cut(kv, "=")
		t.Setenv(k, v)
	}
	f := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(f)
	if err := f.Parse(args); err != nil {
		t.Fatal(err)
	}
	return Sources{File: file, Environ: env, Flags: f}
}

func TestPropertiesKeepDotsAndPrefixes(t *testing.T) {
	got := gatherValues(t, "server.properties", "# ${comment}\nbroker.id=7\nbroker.id.generation.enable=false\nlog.dirs = /a,/b\nunknown.Key:x\n"+
		"advertised.listeners=PLAINTEXT://h:9092\n", nil)
	want := map[string]string{"broker.id": "7", "broker.id.generation.enable": "false", "log.dirs": "/a,/b", "unknown.key": "x",
		"advertised.listeners": "PLAINTEXT://h:9092"}
	expectEqual(t, "values", got, want)
}

func TestPasswordInPropertiesIsUTF8OrEscaped(t *testing.T) {
	for _, saved := range []string{"grün", "grün\r\n# J\xfcrgen", `gr\u00fcn`} {
		expectEqual(t, saved, gatherValues(t, "server.properties", "ssl.key.password="+saved+"\r\n", nil)["ssl.key.password"], "grün")
	}
}

func TestYAML(t *testing.T) {
	got := gatherValues(t, "b.yaml", "node.id: 3 # J\xfcrgen\nlog:\n  dirs: [/a, /b]\n  retention: {ms: 500ms, bytes: 1073741824}\nlisteners: \"PLAINTEXT://:9092\"\n"+
		"auto.create.topics.enable: false\nssl.key.password: 012345\nnum.partitions: 1_000\nlistener.name.a: &a {x: 1, y: 1}\nlistener.name.b: {<<: *a, y: 2}\n", nil)
	want := map[string]string{"node.id": "3", "log.dirs": "/a,/b", "log.retention.ms": "500ms", "log.retention.bytes": "1073741824",
		"listeners": "PLAINTEXT://:9092", "auto.create.topics.enable": "false", "ssl.key.password": "012345", "num.partitions": "1000",
		"listener.name.a.x": "1", "listener.name.a.y": "1", "listener.name.b.x": "1", "listener.name.b.y": "2"}
	expectEqual(t, "values", got, want)
}

func TestPrecedence(t *testing.T) {
	got := gatherValues(t, "s.properties", "num.partitions=1\nlog.dirs=/file\nport=1\n",
		[]string{"BARNABAS_NUM_PARTITIONS=2", "BARNABAS_LOG_DIRS=/env", "BARNABAS_NO_SUCH=1", "BARNABAS_PORT=tcp://10.0.0.1:9092",
			"BARNABAS_SERVICE_HOST=10.0.0.1", "BARNABAS_PORT_9092_TCP_ADDR=10.0.0.1", "BARNABAS_LOG_LEVEL=debug", "OTHER=1"},
		"--log.dirs", "/flag", "--join", "h:7946")
	want := map[string]string{"num.partitions": "2", "log.dirs": "/flag", "port": "1", "barnabas.join": "h:7946"}
	expectEqual(t, "values", got, want)
}

// An empty value differs from an absent key. An empty variable counts as absent, because Compose
// passes undefined variables as empty.
func TestEmptyValues(t *testing.T) {
	for where, c := range map[string]struct {
		text, want string
		env, args  []string
	}{
		"file":                 {text: "log.dirs=\n"},
		"flag":                 {text: "log.dirs=/d\n", args: []string{"--log.dirs", ""}},
		"environment and file": {text: "log.dirs=/d\n", env: []string{"BARNABAS_LOG_DIRS="}, want: "/d"},
	} {
		got := gatherValues(t, "s.properties", c.text, c.env, c.args...)
		if dirs, given := got["log.dirs"]; !given || dirs != c.want {
			t.Errorf("%s: values = %q, want log.dirs=%q", where, got, c.want)
		}
	}
	if got := gatherValues(t, "s.properties", "", []string{"BARNABAS_LOG_DIRS="}); len(got) > 0 {
		t.Errorf("an empty variable gives %q, want no values", got)
	}
}

func TestBadFiles(t *testing.T) {
	for name, c := range map[string]struct{ text, wantError string }{
		"a.properties":      {"log.dirs=${HOME}/x\n", "log.dirs: ${...} is not expanded"},
		"latin1.properties": {"# J\xfcrgen\nssl.key.password=gr\xfcn\n", "latin1.properties: line 2 is not valid UTF-8"},
		"latin1.yaml":       {"port: 1\nssl.key.password: gr\xfcn\n", "latin1.yaml: line 2 is not valid UTF-8"},
		"wide.properties":   {"a\x00=\x001\x00", "wide.properties: line 1 contains a NUL byte, as UTF-16 without a byte order mark"},
		"b.yaml":            {"a: [", "is not valid YAML"},
		"empty.yaml":        {"port: 1\nlog.retention.hours:\n", "line 2: log.retention.hours has no value"},
		"twice.yaml":        {"log.retention.hours: 1\nlog:\n  Retention.hours: 720\n", "line 3: log.retention.hours is set twice"},
		"two.yaml":          {"port: 1\n---\nlog.retention.hours: -1\n", "more than one"},
		"loop.yaml":         {"a: &a {b: *a}", "is not valid YAML"},
		"plugin.properties": {"listener.name.plaintext.principal.builder.class=x.Y", "ssl.principal.mapping.rules"},
		"keytab.properties": {`zookeeper.sasl.jaas.config=Krb5LoginModule required keyTab="/no/keytab" principal="zookeeper/h@R";`, "/no/keytab"},
		"zoo.cfg":           {"tickTime=2000\nsessionRequireClientSASLAuth=true", "sessionRequireClientSASLAuth as zookeeper.sasl.required"},
		"tls.cfg":           {"tickTime=2000\nsecureClientPort=2281", "secureClientPort"},
		"c.yaml":            {"a: [{b: 1}]", "item 1 is not a plain value"},
	} {
		t.Run(name, func(t *testing.T) { expectLoadError(t, sourcesOf(t, name, c.text, nil), c.wantError) })
	}
	if _, err := (Sources{File: "/no/such/file"}).Load(); err == nil {
		t.Error("a missing file was accepted")
	}
}

func configure(t *testing.T, text string, env ...string) config.Config {
	t.Helper()
	c, err := sourcesOf(t, "server.properties", text, env).Load()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestImageVariables(t *testing.T) {
	const listeners = "SASL_SSL://:1,A://:2,A_SSL://:3,IN-1://:4"
	rc, err := sourcesOf(t, "s.properties", "num.partitions=1\nlog.retention.hours=1", []string{
		"KAFKA_LOG_RETENTION_HOURS=-1", "KAFKA_CFG_NUM_PARTITIONS=3", "KAFKA_NUM_PARTITIONS=2", "BARNABAS_BROKER_RACK=ours", "KAFKA_CFG_BROKER_RACK=theirs",
		"KAFKA_LISTENER_NAME_SASL_SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG=a", "KAFKA_LISTENER_NAME_SASL__SSL_SCRAM_SHA_512_SASL_JAAS_CONFIG=b",
		"BARNABAS_LISTENER_NAME_A_SSL_CLIENT_AUTH=c", "BARNABAS_LISTENER_NAME_A_SSL_SSL_CLIENT_AUTH=d", "KAFKA_CFG_LISTENER_NAME_IN_1_MAX_CONNECTIONS=5",
		"KAFKA_LISTENERS=" + listeners, "KAFKA_SSL_KEYSTORE_FILENAME=k.jks", "KAFKA_SSL_KEY_CREDENTIALS=" + writeFile(t, "creds", "pw\n"), "KAFKA_TLS_CLIENT_AUTH=required",
		"KAFKA_PORT=tcp://127.0.0.1:9092", "KAFKA_SERVICE_PORT=9092", "KAFKA_PORT_9092_TCP_PORT=9092", "KAFKA_HEAP_OPTS=-Xmx1g", "KAFKA_LOG_DIRS=",
		"KAFKA_LOG_RETENSION_MS=1", "BARNABAS_NO_SUCH=1",
	}).gather()
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"log.retention.hours": "-1", "num.partitions": "3", "broker.rack": "ours", "listeners": listeners,
		"listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": "a", "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": "b",
		"listener.name.a.ssl.client.auth": "c", "listener.name.a_ssl.ssl.client.auth": "d", "listener.name.in-1.max.connections": "5",
		"ssl.keystore.location": "/etc/kafka/secrets/k.jks", "ssl.key.password": "pw\n", "ssl.client.auth": "required",
	}
	expectEqual(t, "values", rc.values, want)
	var reported []string
	for _, note := range rc.notes {
		reported = append(reported, note.Key)
	}
	expectEqual(t, "unknown variables", reported, []string{"KAFKA_LOG_RETENSION_MS", "BARNABAS_NO_SUCH"})
}

func TestConfigProviders(t *testing.T) {
	file, dir := writeFile(t, "secrets", "Rack=r${1}\n"), filepath.Dir(writeFile(t, "count", "7\n"))
	const providerPackage = "org.apache.kafka.common.config.provider."
	providers := "config.providers=env, File,dir\nconfig.providers.env.class=" + providerPackage + "EnvVarConfigProvider\nconfig.providers.File.class=" + providerPackage +
		"FileConfigProvider\nconfig.providers.dir.class=" + providerPackage + "DirectoryConfigProvider\n"
	c := configure(t, providers+"log.retention.hours=${env:KEEP}${env::KEEP}\nbroker.rack=${File:"+file+":Rack}\nnum.partitions=${dir:"+dir+":count}", "KEEP=5")
	expectEqual(t, "retention from two references to a variable", c.Log.RetentionTime, 55*time.Hour)
	expectEqual(t, "rack from a file", c.Rack, "r${1}")
	expectEqual(t, "partitions from a directory", c.Topics.Partitions, 7)
	expectNotes(t, c, 0)
	for _, s := range c.Settings {
		if s.Value == c.Rack {
			t.Errorf("text from a provider is exposed: %+v", s)
		}
	}
	for value, want := range map[string]string{
		"${env:NOT_SET}":                              "NOT_SET is not set",
		"${vault:a:b}":                                "not listed in config.providers",
		"${File:" + file + ":rack}":                   "has no key rack",
		"${dir:" + dir + ":../count}":                 "not a file name",
		"${env:KEEP}\nconfig.providers.env.class=x.Y": `"x.Y" is not supported`,
		"${env:KEEP}\nconfig.providers.env.param.allowlist.pattern=KE":                "allowlist.pattern",
		"${File:" + file + ":Rack}\nconfig.providers.File.param.allowed.paths=" + dir: "allowed.paths",
	} {
		expectLoadError(t, sourcesOf(t, "s", providers+"broker.rack="+value, nil), want)
	}
}

func TestJAASFile(t *testing.T) {
	file := writeFile(t, "jaas.conf", `KafkaServer { a.PlainLoginModule required user_u="all"; }; b.KafkaServer { a.PlainLoginModule required user_u="section"; };
		Client { a.DigestLoginModule required username="kafka" password="zk"; };`)
	const text = "listeners=A://:1,B://:2,C://:3\nlistener.security.protocol.map=A:SASL_PLAINTEXT,B:SASL_PLAINTEXT,C:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n" +
		"listener.name.c.plain.sasl.jaas.config=M required user_u=key;\nzookeeper.set.acl=true\n"
	for _, c := range []config.Config{configure(t, text, "KAFKA_OPTS=-Djava.security.auth.login.config="+file), configure(t, text+"java.security.auth.login.config="+file)} {
		for i, want := range []string{"all", "section", "key"} {
			if got := c.Listeners[i].SASL.Passwords["u"]; got != want {
				t.Errorf("listener %d: %q, want %q", i, got, want)
			}
		}
		expectEqual(t, "ZooKeeper password of kafka", c.ZooKeeperUsers["kafka"], "zk")
		expectEqual(t, "ZooKeeper administrators", c.ZooKeeperAdmins, []string{"User:kafka", "User:super"})
		expectNotes(t, c, 0)
	}
}

func TestZooCfg(t *testing.T) {
	const zoo = "tickTime=3000\ndataDir=/zk\nclientPort=2182\nclientPortAddress=127.0.0.1\nmaxClientCnxns=60\nmaxSessionTimeout=180000\nsessionRequireClientSASLAuth=true\n"
	const users = "zookeeper.sasl.jaas.config=M required user_a=b;\n"
	named := users + "zookeeper.config.file=" + writeFile(t, "zoo.cfg", zoo+"ssl.keyStore.location=/zk.jks")
	for _, test := range []struct{ name, text, wantAddress string }{
		{"inline", users + zoo, "127.0.0.1:2182"},
		{"separate file", named, "127.0.0.1:2182"},
		{"overridden port", named + "\nzookeeper.port=7", "127.0.0.1:7"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := configure(t, test.text)
			expectEqual(t, "address", c.ZooKeeperListen, test.wantAddress)
			expectEqual(t, "connections per address", c.Network.ZooKeeperPerIP, 60)
			expectEqual(t, "minimum session timeout (two ticks)", c.ZooKeeperMinSession, 6*time.Second)
			expectEqual(t, "maximum session timeout", c.ZooKeeperMaxSession, 3*time.Minute)
			expectEqual(t, "SASL required", c.ZooKeeperRequireSASL, true)
			expectNotes(t, c, 2)
		})
	}
}

func dataDirOf010(t *testing.T) string {
	return filepath.Dir(writeFile(t, "meta.properties", "version=1\ndirectory.id=a\n"))
}

// Version 0.1.0 ignored KAFKA_ variables, so its data directory takes them only after a confirmation.
func TestUpgradedDataDirectoryRefusesNewVariables(t *testing.T) {
	old := dataDirOf010(t)
	later := filepath.Dir(writeFile(t, "meta.properties", "version=1\ndirectory.id=a\nconfig.strict=true\n"))
	for name, c := range map[string]struct {
		dir, text, env string
		refused        bool
	}{
		"no variable":              {old, "", "", false},
		"another directory":        {old, "", "KAFKA_LOG_DIRS=" + t.TempDir(), true},
		"another ID":               {old, "", "KAFKA_NODE_ID=7", true},
		"another retention":        {old, "log.retention.hours=9", "KAFKA_LOG_RETENTION_HOURS=1", true},
		"the same value":           {old, "log.retention.hours=1", "KAFKA_LOG_RETENTION_HOURS=1", false},
		"no key":                   {old, "", "KAFKA_UNHEARD_OF=1", false},
		"confirmed":                {old, strictKey + "=true", "KAFKA_NODE_ID=7", false},
		"a later directory":        {later, "", "KAFKA_NODE_ID=7", false},
		"to a later directory":     {old, "", "KAFKA_LOG_DIRS=" + later, false},
		"a directory without data": {t.TempDir(), "", "KAFKA_NODE_ID=7", false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := sourcesOf(t, "s", c.text+"\nlog.dirs="+c.dir, strings.Fields(c.env)).Load()
			variable, _, _ := strings.Cut(c.env, "=")
			if (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), variable+": unset it") {
				t.Errorf("got %v, want a refusal: %t", err, c.refused)
			}
		})
	}
}

// Version 0.1.0 missed a log.dirs that followed a byte order mark, and used the default directory.
func TestUpgradeDoesNotAbandonTheDefaultDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Rename(dataDirOf010(t), config.DefaultDataDir); err != nil {
		t.Fatal(err)
	}
	_, err := sourcesOf(t, "s", "\ufefflog.dirs="+t.TempDir(), nil).Load()
	if err == nil || !strings.Contains(err.Error(), "set log.dirs="+config.DefaultDataDir) {
		t.Errorf("got %v, want a refusal that names the default directory", err)
	}
}

func TestUpgradedDataDirectoryRefusesUnsupportedSettings(t *testing.T) {
	_, err := sourcesOf(t, "s", "create.topic.policy.class.name=x.Y\nlog.dirs="+dataDirOf010(t), nil).Load()
	if err == nil || !strings.Contains(err.Error(), "create.topic.policy.class.name") {
		t.Errorf("got %v, want a refusal that names the key", err)
	}
}
