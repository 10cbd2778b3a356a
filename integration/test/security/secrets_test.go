//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package security

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Every secret config key gets a marker value, which must not appear in the node's files, logs or
// responses.
func TestSecretsAreNotExposed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	const store, login, znodes, scram, tokens = "Marked-store-1", "Marked-login-2", "Marked-znodes-3", "Marked-scram-4", "Marked-tokens-5"
	const bucketKey = "Marked-bucket-6"
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer bucket.Close()
	testtool.Need(t, testtool.Java)
	for _, args := range [][]string{
		{"-genkeypair", "-alias", "broker", "-keyalg", "EC", "-dname", "CN=broker", "-ext", "SAN=IP:127.0.0.1", "-validity", "2", "-keystore", in("broker.p12"), "-storetype", "PKCS12"},
		{"-exportcert", "-rfc", "-alias", "broker", "-keystore", in("broker.p12"), "-file", in("broker.pem")},
	} {
		if out, err := exec.CommandContext(t.Context(), "keytool", append(args, "-storepass", store)...).CombinedOutput(); err != nil {
			t.Fatalf("keytool: %v\n%s", err, out)
		}
	}
	chain, key := selfSignedPEM(t)
	secrets := map[string]string{ // markers by config key
		"ssl.keystore.password": store, "ssl.key.password": store, "ssl.truststore.password": store, "ssl.keystore.key": key[40:80],
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": login, "zookeeper.sasl.jaas.config": znodes, "a user's password": scram,
		"delegation.token.secret.key": tokens, "delegation.token.master.key": tokens, "object.storage.secret.access.key": bucketKey,
	}
	c := harness.Prepare(t, harness.Options{})
	one := c.Nodes[0]
	secrets["barnabas.cluster.secret"] = one.Property("barnabas.cluster.secret")
	one.Start()
	c.AwaitServing()
	token, err := one.Token()
	if err != nil {
		t.Fatal(err)
	}
	secrets["barnabas.token"] = token
	one.Stop()
	first := testtool.FreePorts(t, 3)
	more := ""
	for i, name := range []string{"SASL_PLAINTEXT", "SSL", "OTHER"} {
		more += fmt.Sprintf(",%s://127.0.0.1:%d", name, first+i)
	}
	escaped := strings.NewReplacer("\n", `\n`).Replace
	closed := map[string]string{
		"listeners": one.Property("listeners") + more, "advertised.listeners": one.Property("advertised.listeners") + more,
		"listener.security.protocol.map": "OTHER:SSL", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512", "barnabas.token": token, "delegation.token.secret.key": tokens,
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="` + login + `";`,
		"zookeeper.sasl.jaas.config":                          `org.apache.zookeeper.server.auth.DigestLoginModule required user_alice="` + znodes + `";`,
		"ssl.keystore.location":                               in("broker.p12"), "ssl.keystore.password": store, "ssl.key.password": store,
		"ssl.truststore.location": in("broker.p12"), "ssl.truststore.password": store,
		"listener.name.other.ssl.keystore.key": escaped(key), "listener.name.other.ssl.keystore.certificate.chain": escaped(chain),
		"object.storage.url": "s3://backups?endpoint=" + bucket.URL, "object.storage.access.key.id": "id", "object.storage.secret.access.key": bucketKey,
	}
	secret := regexp.MustCompile(`password$|secret|token$|jaas|\.key$`)
	for _, k := range config.Keys() {
		if _, planted := secrets[k.Name]; k.Help != "" && secret.MatchString(k.Name) && !planted {
			t.Errorf("%s may hold a secret but has no marker in this test", k.Name)
		}
	}
	one.Configure(closed)
	one.Start()
	c.AwaitServing()

	var said bytes.Buffer // all responses and command output
	collect := func(input string, args ...string) {
		out, _ := fixture.RunCLI(t, input, args...)
		said.WriteString(out)
	}
	collect(scram+"\n", "user", "set", "bob", "-b", one.Kafka)
	collect("", "user", "list", "-b", one.Kafka)
	collect("", "config", "get", "broker", "1", "-b", one.Kafka)
	described, _ := harness.TryTool(t, testtool.Kafka44, "org.apache.kafka.tools.ConfigCommand", "", "--bootstrap-server", one.Kafka, "--describe", "--all", "--entity-type", "brokers", "--entity-name", "1")
	said.WriteString(described)
	paths, err := fixture.RunCLI(t, "", "zk", "ls", "-R", "/", "-z", one.ZooKeeper)
	if err != nil || !strings.Contains(paths, "/config/users/bob") {
		t.Fatalf("%v %s", err, paths)
	}
	for path := range strings.Lines(paths) {
		collect("", "zk", "get", strings.TrimSpace(path), "-z", one.ZooKeeper)
	}
	for i, password := range []string{login, scram, login + "x", scram + "x"} { // right and wrong ones
		for _, path := range []string{"/livez", "/healthz?verbose", "/metrics", "/v1/status", "/v1/backups", "/v1/backups/status", "/debug/pprof/goroutine?debug=2", "/debug/pprof/cmdline"} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+one.Admin+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.SetBasicAuth([]string{"alice", "bob"}[i%2], password)
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			if path == "/v1/status" && (resp.StatusCode == http.StatusOK) != (i < 2) {
				t.Errorf("login %d: %s", i, resp.Status)
			}
			_, _ = io.Copy(&said, resp.Body)
			_ = resp.Body.Close()
		}
	}
	// Configuration errors must not quote secrets either.
	for key, value := range map[string]string{
		"ssl.keystore.password": store + login, "ssl.key.password": store + login, "listener.name.other.ssl.keystore.key": escaped(key[:100]), "barnabas.token": token[:30],
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": `required alice="` + login + `";`, "zookeeper.sasl.jaas.config": `required alice="` + znodes + `";`,
		"object.storage.url": "s3://id:" + bucketKey + "@backups?endpoint=" + bucket.URL,
	} {
		var text strings.Builder
		broken := maps.Clone(closed)
		broken[key] = value
		broken["log.dirs"] = in("broken")
		for k, v := range broken {
			fmt.Fprintf(&text, "%s=%s\n", k, v)
		}
		if err := os.WriteFile(in("broken.properties"), []byte(text.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		out, err := exec.CommandContext(ctx, harness.Binary(t, false), "server", "--config", in("broken.properties")).CombinedOutput()
		cancel()
		if err == nil {
			t.Errorf("an invalid %s was accepted", key)
		}
		said.Write(out)
	}
	one.Stop()
	secrets["barnabas.token"] = token[:20] // even a prefix is a leak
	for where, text := range readDataFiles(t, c.Dir) {
		for key, secret := range secrets {
			if bytes.Contains(text, []byte(secret)) {
				t.Errorf("%s has the secret of %s", where, key)
			}
		}
	}
	for key, secret := range secrets {
		if at := bytes.Index(said.Bytes(), []byte(secret)); at >= 0 {
			t.Errorf("the node exposes the secret of %s: %s", key, said.Bytes()[max(at-200, 0):at+len(secret)])
		}
	}
	if !strings.Contains(said.String(), "stored_key=") || !strings.Contains(said.String(), "kafka_brokers 1") {
		t.Error("the collected output lacks credentials or metrics")
	}
}

// readDataFiles returns the contents of all files under dir except properties files.
func readDataFiles(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Ext(path) == ".properties" {
			return err
		}
		all[path], err = os.ReadFile(path)
		return err
	})
	if err != nil || len(all) < 5 {
		t.Fatalf("%d files: %v", len(all), err)
	}
	return all
}

// selfSignedPEM is a certificate and its private key, as PEM.
func selfSignedPEM(t *testing.T) (chain, key string) {
	t.Helper()
	_, signer, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "other"}, NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(signer)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
}
