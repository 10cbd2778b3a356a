package cli

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/barnabas-mq/barnabas/cli/connect"
)

func TestAddressPrecedence(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	cluster := func(topic string) string { return fakeCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, topic)) }
	reaches := func(topic string, flags ...string) {
		t.Helper()
		if r := run(t, "", append([]string{"topic", "list"}, flags...)...); r.failure != nil || !strings.Contains(r.out, topic) || r.err != "" {
			t.Errorf("want %s: %+v", topic, r)
		}
	}
	for _, name := range []string{"first", "second"} {
		mustRun(t, "", "profile", "set", name, "bootstrap.servers="+cluster(name))
	}
	mustRun(t, "", "profile", "use", "first")
	reaches("first")
	t.Setenv("BARNABAS_PROFILE", "second")
	reaches("second")
	t.Setenv("BARNABAS_BOOTSTRAP_SERVER", cluster("variable"))
	reaches("variable")
	reaches("first", "--profile", "first")
	reaches("flag", "--profile", "first", "-b", cluster("flag"))

	t.Setenv("BARNABAS_ZOOKEEPER", closedAddr(t))
	t.Setenv("BARNABAS_ADMIN", closedAddr(t))
	mustRun(t, "", "consume", "-t", "variable", "-e") // not a ZooKeeper-based consumer
	for line, want := range map[string]string{"zk ls": "correct BARNABAS_ZOOKEEPER", "cluster token": "correct BARNABAS_ADMIN", "zk ls --profile first": "has no zookeeper.connect"} {
		if r := run(t, "", strings.Fields(line)...); r.failure == nil || !strings.Contains(r.failure.Error(), want) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestCredentialSources(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	const password = `sé\cret=#1`
	secured := fakeCluster(t, kfake.NumBrokers(1), kfake.EnableSASL(), kfake.Superuser("PLAIN", "alice", password))
	stale := fileWith(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+`sasl.jaas.config=PlainLoginModule required username="alice" password="stale";`)
	mustRun(t, "", "profile", "set", "prod", "--from-file", stale, "bootstrap.servers="+secured, "sasl.password="+password)
	mustRun(t, "", "profile", "use", "prod")
	mustRun(t, "", "topic", "list")
	mustRun(t, "", "topic", "list", "-b", fakeCluster(t)) // fails if it attempts SASL
	if shown := mustRun(t, "", "profile", "show", "prod"); strings.Contains(shown, "cret") || strings.Contains(shown, "stale") || !strings.Contains(shown, secured) {
		t.Error(shown)
	}
	p, _ := connect.LoadProfile("prod")
	if info, err := os.Stat(p.File); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	mustRun(t, "", "profile", "delete", "prod")
	if name, err := connect.DefaultProfile(); name != "" || err != nil || mustRun(t, "", "profile", "list", "-o", "json") != "[]\n" {
		t.Errorf("after the deletion the default is %q, %v", name, err)
	}

	t.Setenv("BARNABAS_COMMAND_CONFIG", stale)
	t.Setenv("BARNABAS_CLIENT_SASL_PASSWORD", password)
	mustRun(t, "", "topic", "list", "-b", secured)
	t.Setenv("BARNABAS_COMMAND_CONFIG", "")
	t.Setenv("BARNABAS_CLIENT_SECURITY_PROTOCOL", "SASL_PLAINTEXT")
	t.Setenv("BARNABAS_CLIENT_SASL_MECHANISM", "PLAIN")
	t.Setenv("BARNABAS_CLIENT_SASL_USERNAME", "alice")
	mustRun(t, "", "topic", "list", "-b", secured)
}

func TestProfileMistakes(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for _, line := range []string{"profile set ../a bootstrap.servers=b", "profile set a bootstrap.server=b", "profile set a", "profile set a --unset b",
		"profile use a", "profile use", "profile delete a", "topic list --profile a", "version --profile a"} {
		if r := run(t, "", strings.Fields(line)...); !errors.Is(r.failure, ErrUsage) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestIgnoredInputIsReported(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(2, "t"))
	for _, c := range []struct{ line, properties, want string }{
		{"topic list", "request.timeout.ms=1", "ignoring request.timeout.ms;"},
		{"group list", "isolation.level=read_committed\nssl.trustore.location=a", "ignoring isolation.level, ssl.trustore.location;"},
		{"topic list", "sasl.username=a", "ignoring sasl.username because security.protocol is PLAINTEXT"},
		{"consume -t t -e -p 0 -p 1", "", "--partition takes one value"},
		{"consume -t t -e -o json -f value", "", "ignoring --output"},
		{"produce -t t --timeout 1d", "acks=0", "ignoring acks;"},
	} {
		r := run(t, "", append(strings.Fields(c.line), "-b", b, "--command-config", fileWith(t, c.properties))...)
		if r.failure != nil || strings.Count(r.err, "warning") != 1 || !strings.Contains(r.err, c.want) {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}
