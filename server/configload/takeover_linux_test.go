package configload

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/migrate"
	"github.com/barnabas-mq/barnabas/transfer/migrate/takeover"
)

// TestMain also plays Kafka: it locks a log directory until its standard input closes.
func TestMain(m *testing.M) {
	if os.Args[0] != "java" {
		os.Exit(m.Run())
	}
	lock, err := os.Create("logs/.lock")
	if err != nil || platform.LockRecord(lock) != nil {
		os.Exit(1)
	}
	defer lock.Close()
	_, _ = io.Copy(os.Stdout, os.Stdin)
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	err := errors.Join(errs...)
	if err != nil {
		t.Fatal(err)
	}
}

// startKafka starts a process whose arguments override the file, and returns its log directory.
func startKafka(t *testing.T, file, broker string) string {
	dir := filepath.Dir(writeFile(t, "jaas", `Client { a.DigestLoginModule required username="kafka" password="${pw}"; };`))
	self, err := os.Executable()
	cmd := &exec.Cmd{Path: self, Dir: dir, Args: strings.Fields("java -Dpw=secret -Djava.security.auth.login.config=jaas kafka.Kafka " + file +
		" --override log.dirs=logs --override broker.rack=argument --override broker.id=" + broker)}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	must(t, err, inErr, outErr, os.Mkdir(filepath.Join(dir, "logs"), 0o700), cmd.Start())
	t.Cleanup(func() { must(t, in.Close(), cmd.Wait()) })
	_, inErr = in.Write([]byte{0})
	_, outErr = out.Read([]byte{0})
	must(t, inErr, outErr)
	return filepath.Join(dir, "logs")
}

// storeMigration leaves the files of a migration whose node has started, and returns that of the overrides.
func storeMigration(t *testing.T, h *migrate.Host) string {
	logs := h.Properties["log.dirs"]
	work := filepath.Join(logs, "__barnabas-0", "migration")
	record, err := json.Marshal(map[string]any{"version": 2, "phase": "started", "release": "1.1", "takeover": h.Origin.Takeover})
	overrides := filepath.Join(work, "overrides.properties")
	must(t, err, os.MkdirAll(work, 0o700), os.WriteFile(filepath.Join(work, "state.json"), record, 0o600),
		os.WriteFile(overrides, h.Origin.Takeover.FormatOverrides(), 0o600), takeover.Pointer{Key: "log.dirs", Dirs: logs}.Store(h.File, h.Config.NodeID))
	return overrides
}

// The defaults that a migration keeps must not take the place of the brokers' settings.
func TestKeptDefaultsAreNotTheChoiceOfAControllerOnlyNode(t *testing.T) {
	const key = "log.segment.delete.delay.ms"
	for line, follows := range map[string]bool{"": true, key + "=60000": false} {
		s := sourcesOf(t, "server.properties", "process.roles=controller\nbroker.id=0\nlog.dirs="+t.TempDir()+"\n"+line, nil)
		h, _, err := s.MigrationHost(migrate.Options{}, false, io.Discard)
		must(t, err)
		storeMigration(t, h)
		c, err := s.Load()
		must(t, err)
		expectEqual(t, "delay", c.Log.DeleteDelay.Milliseconds(), 60000)
		expectEqual(t, "follows the brokers", c.FollowsBrokers(key), follows)
	}
}

func TestNodeKeepsKafkasArguments(t *testing.T) {
	s := sourcesOf(t, "server.properties", "broker.id=0\nbroker.rack=file\nlog.dirs="+t.TempDir(), nil)
	logs := startKafka(t, s.File, "7")
	h, client, err := s.MigrationHost(migrate.Options{}, false, io.Discard)
	must(t, err)
	expectEqual(t, "log.dirs", h.Properties["log.dirs"], logs)
	expectEqual(t, "ZooKeeper password", client["sasl.password"], "secret")
	overrides := storeMigration(t, h)

	expectRack := func(s Sources, want string) {
		t.Helper()
		c, err := s.Load()
		must(t, err)
		expectEqual(t, "data directories", c.DataDirs, []string{filepath.Join(logs, "__barnabas-0", "data")})
		expectEqual(t, "node", c.NodeID, 7)
		expectEqual(t, "rack", c.Rack, want)
	}
	expectRack(s, "argument")
	withVariable := s
	withVariable.Environ = []string{"KAFKA_BROKER_RACK=variable"}
	expectRack(withVariable, "variable")
	must(t, os.WriteFile(overrides, []byte("log.dirs=logs\nbroker.id=7"), 0o600))
	expectRack(s, "file")
	must(t, os.WriteFile(overrides, nil, 0o600))
	expectLoadError(t, s, "lacks the migrated data")
}

func TestRemovedJAASFileOfKafkaHasARemedy(t *testing.T) {
	s := sourcesOf(t, "server.properties", "log.dirs="+t.TempDir(), nil)
	startKafka(t, s.File, "7")
	h, _, err := s.MigrationHost(migrate.Options{}, false, io.Discard)
	must(t, err)
	storeMigration(t, h)
	must(t, os.Remove(h.Origin.Takeover.JAAS))
	c, err := s.Load()
	must(t, err)
	warns := slices.ContainsFunc(c.Notes, func(n config.Note) bool { return strings.Contains(n.Why, h.Origin.Takeover.JAAS) })
	expectEqual(t, "warning of a node without authentication", warns, true)

	const user = "\nzookeeper.sasl.jaas.config=a.DigestLoginModule required user_a=\"b\";"
	for _, settings := range []string{
		"zookeeper.set.acl=true" + user,
		"zookeeper.sasl.required=true" + user,
		"listeners=PLAINTEXT://127.0.0.1:9092,SASL_PLAINTEXT://127.0.0.1:9192\nsasl.enabled.mechanisms=SCRAM-SHA-256",
		"java.security.auth.login.config=" + h.Origin.Takeover.JAAS,
	} {
		must(t, os.WriteFile(s.File, []byte(settings), 0o600))
		expectLoadError(t, s, "empty value")
		must(t, os.WriteFile(s.File, []byte(settings+"\njava.security.auth.login.config="), 0o600))
		_, err = s.Load()
		must(t, err)
	}

	const latin1 = "Server {\na.DigestLoginModule required user_a=\"gr\xfcn\"; };"
	must(t, os.WriteFile(s.File, nil, 0o600), os.WriteFile(h.Origin.Takeover.JAAS, []byte(latin1), 0o600))
	expectLoadError(t, s, h.Origin.Takeover.JAAS+": line 2 is not valid UTF-8")
	must(t, os.WriteFile(h.Origin.Takeover.JAAS, []byte("S\x00e\x00"), 0o600))
	expectLoadError(t, s, "contains a NUL byte")
	for _, unused := range []string{
		"// J\xfcrgen\nServer { a.DigestLoginModule required user_a=\"grün\"; };",
		"KafkaClient { a.PlainLoginModule required password=\"gr\xfcn\"; };",
		"Server { a.DigestLoginModule required user_a=b note=\"gr\xfcn\"; };",
		"Server { a.DigestLoginModule required user_a=\"\ufffd\"; };",
	} {
		must(t, os.WriteFile(h.Origin.Takeover.JAAS, []byte(unused), 0o600))
		_, err = s.Load()
		must(t, err)
	}

	must(t, os.WriteFile(s.File, nil, 0o600), os.WriteFile(h.Origin.Takeover.JAAS, []byte("Client {"), 0o600))
	_, err = s.Load()
	must(t, err)
	must(t, os.WriteFile(h.Origin.Takeover.JAAS, []byte("Server { a.DigestLoginModule user_a=b; };"), 0o600))
	expectLoadError(t, s, "empty value")
}

func TestBrokersThatShareAFileMustBeChosen(t *testing.T) {
	s := sourcesOf(t, "server.properties", "log.dirs="+t.TempDir(), nil)
	dirs := []string{startKafka(t, s.File, "0"), startKafka(t, s.File, "1")}
	_, _, err := s.MigrationHost(migrate.Options{}, false, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "choose one") {
		t.Fatalf("got %v, want a refusal to guess", err)
	}
	for i, dir := range dirs {
		chosen := s
		chosen.Overrides = []string{"log.dirs=" + dir}
		h, _, err := chosen.MigrationHost(migrate.Options{}, false, io.Discard)
		must(t, err)
		storeMigration(t, h)
		c, err := chosen.Load()
		must(t, err)
		expectEqual(t, "node", c.NodeID, id.BrokerID(i))
	}
	expectLoadError(t, s, "several migrated nodes")
}
