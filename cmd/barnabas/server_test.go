package main

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
)

// --check, like a normal start, opens the key stores and reports each unusable one.
func TestCheckReadsCertificates(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s.properties")
	text := "log.dirs=/d\nlisteners=SSL://:9092,OTHERS://:9093\nlistener.security.protocol.map=OTHERS:SSL\nssl.keystore.location=/no/such/first\n" +
		"listener.name.others.ssl.keystore.location=/no/such/second\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	check := func(args ...string) error {
		cmd := serverCommand()
		cmd.SetArgs(append(args, "--check"))
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		return cmd.Execute()
	}
	for _, args := range [][]string{{"--config", file}, {file}} { // the second as kafka-server-start.sh takes it
		err := check(args...)
		for _, want := range []string{"listener SSL: ", "/no/such/first", "listener OTHERS: ", "/no/such/second", "admin port: "} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v, want %q", args, err, want)
			}
		}
	}
	if err := check(file, "--config", file); err == nil || !strings.Contains(err.Error(), "two configuration files") {
		t.Error(err)
	}
}

// Input from unauthenticated clients may be logged, and must not fill the disk.
func TestLogLinesAreShort(t *testing.T) {
	sent := strings.Repeat("€", 20000)
	for _, format := range []string{"text", "json"} {
		var out bytes.Buffer
		log, err := newLogger(&out, "info", format)
		if err != nil {
			t.Fatal(err)
		}
		log.With("client", sent).Warn("refused: "+sent, "name", sent, "error", errors.New(sent), "names", []string{sent}, "n", 7)
		line := out.String()
		if len(line) > 6*maxLogged+1000 || strings.Count(line, "60000 bytes") < 3 || !strings.Contains(line, "€€") || strings.ContainsRune(line, '\uFFFD') || !strings.Contains(line, "7") {
			t.Errorf("%s: a line of %d bytes: %.300s", format, len(line), line)
		}
	}
}

func TestServerListsKeysAndWarnsOfUnknownOnes(t *testing.T) {
	for want, args := range map[string][]string{
		`(?m)^zookeeper\.port +BARNABAS_ZOOKEEPER_PORT +2181 `: {"--list-keys"},
		`WARN.*no\.such\.key.*unknown key"\n.*WARN.*nor\.this`: {"--check", "--log.dirs", "/d", "--override", "no.such.key=1", "--override", "nor.this=1"},
	} {
		var out bytes.Buffer
		cmd := serverCommand()
		cmd.SetArgs(args)
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		if err := cmd.Execute(); err != nil || !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("%q: %v, want %s in\n%s", args, err, want, &out)
		}
	}
}

func TestMalformedStartupTopics(t *testing.T) {
	for _, entry := range []string{"t", "t:1", "t:x:1", "t:1:0", "t:1:70000", "t:1:1:compact:x"} {
		if _, err := parseStartupTopic(entry); err == nil {
			t.Errorf("%q was accepted", entry)
		}
	}
}

// A controller-only node does not open its Kafka listener, so another process may have that port.
func TestHealthOfControllerWithoutAdminPort(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c := config.Config{ControllerOnly: true, Listeners: []config.Listener{{Host: "127.0.0.1", Port: ln.Addr().(*net.TCPAddr).Port}}}
	if err := checkHealth(t.Context(), c); err == nil || !strings.Contains(err.Error(), "admin.port") {
		t.Errorf("without any client port: %v, want advice to set admin.port", err)
	}
	c.Listeners[0].Port, c.ZooKeeperListen = -1, ln.Addr().String()
	if err := checkHealth(t.Context(), c); err != nil {
		t.Errorf("with an open ZooKeeper port: %v", err)
	}
}
