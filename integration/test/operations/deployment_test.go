package operations

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Two followers that reach only the controller are in sync, but could not replace it.
func TestInSyncProbeNeedsEveryLivePeer(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
		restarted := c.Node(harness.Controller(t, c.Brokers())%3 + 1)
		peer := c.Node(restarted.ID%3 + 1)
		fixture.AwaitStatus(t, restarted, "/readyz?insync", 200)
		c.Links.Cut(peer.Name, restarted.Name)
		fixture.AwaitStatus(t, restarted, "/readyz?insync", 503)
		awaitFailure(t, "broker "+peer.Name+" has not confirmed", "cluster", "health", "--insync", "-a", restarted.Admin)
		fixture.AwaitStatus(t, restarted, "/readyz", 200)
		peer.Kill() // a node that is down must not keep the others from starting
		fixture.AwaitStatus(t, restarted, "/readyz?insync", 200)
	})
}

func writeSecret(t *testing.T, dir, name, text string) string {
	t.Helper()
	name = filepath.Join(dir, name)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// startSecured starts a cluster that forms by itself and has one listener with the given protocol.
func startSecured(t *testing.T, protocol string, o harness.Options) *harness.Cluster {
	c := harness.Prepare(t, o)
	for _, n := range c.Nodes {
		n.Configure(map[string]string{"listeners": protocol + "://" + n.Kafka, "advertised.listeners": protocol + "://" + n.Kafka})
		n.Start()
	}
	return c
}

// asAdmin appends the flags with which a command authenticates to n.
func asAdmin(t *testing.T, n *harness.Node, password string, args ...string) []string {
	return append(args, "-b", n.Kafka, "--command-config", writeSecret(t, t.TempDir(), "client", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"+
		`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="`+password+`";`))
}

func TestInitialUserIsCreatedOnce(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		c := startSecured(t, "SASL_PLAINTEXT", harness.Options{Nodes: 3, Properties: map[string]string{
			"sasl.enabled.mechanisms": "SCRAM-SHA-512", "barnabas.initial.user": "admin", "barnabas.initial.user.password.file": writeSecret(t, dir, "password", ""),
		}})
		n := c.Node(1)
		fixture.AwaitLog(t, n, "has no password")
		fixture.AwaitStatus(t, n, "/readyz", 503)
		writeSecret(t, dir, "password", "first\r\n")
		for _, n := range c.Nodes {
			fixture.AwaitStatus(t, n, "/readyz", 200)
		}
		runOnce(t, "second\n", asAdmin(t, n, "first", "user", "set", "admin")...)
		n.Stop()
		n.Start()
		fixture.AwaitStatus(t, n, "/readyz", 200)
		runOnce(t, "", asAdmin(t, n, "second", "topic", "list")...)
	})
}

func TestInitAddsAUserOnlyIfNobodyCanAuthenticate(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		n := startSecured(t, "SASL_PLAINTEXT", harness.Options{Properties: map[string]string{
			"sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config": `PlainLoginModule required user_bob="b";`,
		}}).Node(1)
		initialize := []string{"cluster", "init", "--user", "admin", "-a", n.Admin}
		refused := func() {
			t.Helper()
			out, _ := fixture.RunCLI(t, "other\n", initialize...)
			fixture.WantContains(t, out, "belongs to a cluster already")
		}
		fixture.AwaitStatus(t, n, "/readyz", 200)
		refused()
		n.Stop()
		n.Configure(map[string]string{"sasl.enabled.mechanisms": "SCRAM-SHA-512"})
		n.Start()
		fixture.AwaitStatus(t, n, "/readyz", 200)
		fixture.AwaitStatus(t, n, "/healthz", 503)
		runOnce(t, "first\n", initialize...)
		refused()
		runOnce(t, "", asAdmin(t, n, "first", "topic", "list")...)
	})
}

// Nodes that share a configured cluster ID and all wait to join can still be initialized.
func TestInitAmongEmptyNodesWithAClusterID(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Prepare(t, harness.Options{Nodes: 3})
		var seeds []string
		for voter := range strings.SplitSeq(c.Node(1).Property("barnabas.voters"), ",") {
			_, addr, _ := strings.Cut(voter, "@")
			seeds = append(seeds, addr)
		}
		for _, n := range c.Nodes {
			n.Configure(map[string]string{"barnabas.voters": "", "barnabas.directory.id": "", "barnabas.join": strings.Join(seeds, ","), "barnabas.cluster.secret": strings.Repeat("s", 32)})
			n.Start()
		}
		fixture.AwaitLog(t, c.Node(1), "belongs to no cluster yet")
		fixture.AwaitCLI(t, "initialized", "cluster", "init", "-a", c.Node(1).Admin)
		c.AwaitServing()
	})
}

func selfSigned(t *testing.T) (certificate, key string) {
	public, private, keyErr := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{"broker"}, NotAfter: time.Now().Add(time.Hour)}
	signed, signErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	if err = errors.Join(keyErr, signErr, err); err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}))
}

func TestSeparateKeyAndCertificateFilesAreReloaded(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		original, key := selfSigned(t)
		writeSecret(t, dir, "tls.crt", original)
		writeSecret(t, dir, "tls.key", key)
		n := startSecured(t, "SSL", harness.Options{Properties: map[string]string{
			"config.providers": "dir", "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
			"ssl.keystore.key": "${dir:" + dir + ":tls.key}", "ssl.keystore.certificate.chain": "${dir:" + dir + ":tls.crt}",
		}}).Node(1)
		awaitServed := func(certificate string) {
			t.Helper()
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM([]byte(certificate))
			for _, addr := range []string{n.Kafka, n.ZooKeeper, n.Admin} {
				testtool.Eventually(t, harness.StartLimit, func() error {
					conn, err := harness.Dial(t.Context(), "tcp", addr)
					if err != nil {
						return err
					}
					defer conn.Close()
					if err := tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: "broker"}).Handshake(); err != nil {
						return fmt.Errorf("%s: %w", addr, err)
					}
					return nil
				})
			}
		}
		awaitServed(original)
		renewed, key := selfSigned(t)
		writeSecret(t, dir, "tls.crt", renewed) // it does not match the key yet
		fixture.AwaitCLI(t, "cannot reload", "cluster", "doctor", "-a", n.Admin)
		awaitServed(original)
		writeSecret(t, dir, "tls.key", key)
		awaitServed(renewed)
	})
}
