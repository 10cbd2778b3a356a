package ignored

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func find(t *testing.T, content string, server Server) []Line {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	lines, err := Find(file, server)
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// expectReasons takes part of the reason by the content of a file, or "" if no line is ignored.
func expectReasons(t *testing.T, server Server, cases map[string]string) {
	t.Helper()
	for content, want := range cases {
		lines := find(t, content, server)
		if len(lines) != min(len(want), 1) || want != "" && !strings.Contains(lines[0].Why, want) {
			t.Errorf("%q: got %+v, want %q", content, lines, want)
		}
	}
}

func TestLinesThatKafkaIgnores(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/grÃ¼n", 0o700); err != nil {
		t.Fatal(err)
	}
	expectReasons(t, Kafka{Release: "2.3", SASLListeners: []string{"sasl"}}, map[string]string{
		" \tlog.retention.hours : 1\r\n":             "",
		"\ufeff\nlog.retention.hours=1":              "",
		"\xff\xfep\x00o\x00r\x00t\x00":               "",
		"Log.retention.hours=1\nlog.retention.hours": "",
		"config.providers.myFile.class=a":            "",
		"admin.port=1\nzookeeper.port=1":             "",
		"broker.rack=grün":                           "",
		`super.users=User:J\u00fcrgen`:               "",
		"log.dirs=" + dir + "/grün,":                 "",
		"log.dirs=" + dir + "/missing":               "",
		"listener.name.tls.ssl.client.auth=required": "",
		"listener.name.sasl.ssl.key.password=a":      "",
		"max.connections=1":                          "",

		"Log.retention.hours=1":                       "only as log.retention.hours",
		"listener.name.TLS.ssl.client.auth=required":  "only as listener.name.tls.",
		"\ufefflog.retention.hours=1":                 "byte order mark",
		"#\n\ufeff log.retention.hours=1":             "byte order mark",
		"\u00a0\u00a0log.retention.hours=1":           `"\u00a0\u00a0log`,
		"log.retention.hours\u3000=1":                 `hours\u3000"`,
		`log.retention.hours\ =1`:                     "space",
		"clientPort=1":                                "ZooKeeper's",
		"zookeeper.skipacl=yes":                       "ZooKeeper's",
		"readonlymode.enabled=true":                   "ZooKeeper's",
		javaconf.JAASProperty + "=jaas":               "system property",
		"broker.session.timeout.ms=1":                 "KRaft",
		"fetch.max.bytes=1":                           "release 2.5",
		"group.streams.max.size=1":                    "no release",
		"listener.name.tls.ssl.keystore.key=a":        "release 2.7",
		"listener.name.sasl.ssl.client.auth=required": "release 2.8",
		"super.users=User:Jürgen":                     "ISO-8859-1",
		"log.dirs=" + dir + "/öl":                     "rollback",
		"log.dir=" + dir + "/öl":                      "rollback",
	})
	expectReasons(t, Kafka{Release: "1.0"}, map[string]string{
		"listener.name.a.plain.sasl.jaas.config=a": "release 1.1", "listener.name.a.ssl.key.password=a": "",
	})
	expectReasons(t, Kafka{Release: "0.10.1"}, map[string]string{"listener.name.a.ssl.key.password=a": "release 0.10.2"})
	expectReasons(t, Kafka{Release: "3.0"}, map[string]string{"advertised.host.name=a": "removed"})
}

func TestLinesThatZooKeeperIgnores(t *testing.T) {
	release := func(version ...int) ZooKeeper { return ZooKeeper{Version: func() []int { return version }} }
	expectReasons(t, release(3, 4, 6), map[string]string{
		"tickTime=1\nskipACL=yes \n" + `clientPort\ =1`: "",
		"4lw.commands.whitelist=*":                      "",
		"admin.port=1\nzookeeper.port=1":                "",

		"maxSessiontimeout=1":         "only as maxSessionTimeout",
		"\ufefftickTime=1":            "byte order mark",
		"\u00a0maxClientCnxns=1":      "space",
		"skipACL=true":                "other value than yes",
		"zookeeper.skipACL=yes":       "system property",
		"readonlymode.enabled=true":   "system property",
		"4lw.commands.whitelist=ruok": "release 3.4.10",
		"enforceQuota=true":           "release 3.7.0",
	})
	for _, server := range []ZooKeeper{release(3, 7, 0), release(), {}} {
		expectReasons(t, server, map[string]string{"enforceQuota=true": ""})
	}
	for name, want := range map[string]bool{"zookeeper.skipacl": true, "zookeeper.skipACL": false, "zookeeper.other": false} {
		if IsMisspelledProperty(name) != want {
			t.Errorf("%s is misspelled: want %t", name, want)
		}
	}
}

func TestUndoRestoresTheAppliedValue(t *testing.T) {
	values := map[string]string{"a": "3", "b": "4"}
	lines := find(t, "a=1\nA=2\nA=3\nB=4", Kafka{})
	for _, l := range lines {
		l.Undo(values)
	}
	if len(lines) != 2 || lines[0].Number != 3 || !maps.Equal(values, map[string]string{"a": "1"}) {
		t.Errorf("%+v leave %v", lines, values)
	}
}

// The recordings list the keys of KafkaConfig in the real jars.
func TestKeysOfEachReleaseMatchKafka(t *testing.T) {
	read := func(name string) string {
		data, err := os.ReadFile("../../../internal/cluster/config/testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	ofAnyRelease := read("kafka-keys.txt")
	for _, release := range []kafkameta.Release{"0.8.2.2", "1.1.1", "2.8.2", "3.9.1"} {
		recorded := read("kafka-" + string(release) + ".tsv")
		for _, k := range config.Keys() {
			// KafkaConfig declares the session timeout only for KRaft, and its base class reads config.providers.
			isException := k.Name == kafkameta.SessionTimeoutKey || k.Name == "config.providers"
			if k.Help == "" || isException || !strings.Contains(ofAnyRelease, "\n"+k.Name+"\n") {
				continue
			}
			reason := Kafka{Release: release}.Ignores(k.Name)
			if knows := strings.Contains(recorded, "key\t"+k.Name+"\t"); knows != (reason.Why == "") {
				t.Errorf("Kafka %s knows %s: %t, but the reason to ignore it is %q", release, k.Name, knows, reason.Why)
			}
		}
	}
}
