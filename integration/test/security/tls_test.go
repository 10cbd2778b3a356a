//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package security

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// certificates makes a key store for broker and client with Java's keytool, and for each a trust
// store that has the other's certificate.
func certificates(t *testing.T) (dir string) {
	dir = t.TempDir()
	keytool := func(args ...string) {
		t.Helper()
		testtool.Need(t, testtool.Java)
		cmd := exec.CommandContext(t.Context(), "keytool", append(args, "-storepass", "secret1")...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("keytool %v: %v\n%s", args, err, out)
		}
	}
	for who, other := range map[string]string{"broker": "client", "client": "broker"} {
		keytool("-genkeypair", "-alias", who, "-keyalg", "RSA", "-dname", "CN="+who, "-ext", "SAN=IP:127.0.0.1", "-validity", "2", "-keystore", who+".jks", "-storetype", "JKS", "-keypass", "secret1")
		keytool("-exportcert", "-rfc", "-alias", who, "-keystore", who+".jks", "-file", who+".pem")
		keytool("-importcert", "-noprompt", "-alias", who, "-file", who+".pem", "-keystore", other+".trust.jks", "-storetype", "JKS")
	}
	keytool("-importkeystore", "-srckeystore", "client.jks", "-srcstorepass", "secret1", "-destkeystore", "client.p12", "-deststoretype", "PKCS12")
	return dir
}

// Old and new clients produce and consume over mutual TLS. A client without a certificate is
// rejected, and the broker logs why.
func TestClientsWithTLS(t *testing.T) {
	t.Parallel()
	dir := certificates(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	c := harness.Prepare(t, harness.Options{})
	one, secure := c.Nodes[0], fmt.Sprintf("127.0.0.1:%d", testtool.FreePort(t))
	one.Configure(map[string]string{
		"listeners":             one.Property("listeners") + ",SSL://" + secure,
		"advertised.listeners":  one.Property("advertised.listeners") + ",SSL://" + secure,
		"ssl.keystore.location": in("broker.jks"), "ssl.keystore.password": "secret1",
		"ssl.truststore.location": in("broker.trust.jks"), "ssl.truststore.password": "secret1", "ssl.client.auth": "required",
	})
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	settings := in("client.properties")
	text := strings.Join([]string{"security.protocol=SSL", "ssl.keystore.location=" + in("client.jks"), "ssl.keystore.password=secret1", "ssl.key.password=secret1",
		"ssl.truststore.location=" + in("client.trust.jks"), "ssl.truststore.password=secret1", "auto.offset.reset=earliest"}, "\n")
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	ssl := []string{"-b", secure, "-X", "security.protocol=ssl", "-X", "ssl.ca.location=" + in("broker.pem")}
	own := append(ssl[:len(ssl):len(ssl)], "-X", "ssl.keystore.location="+in("client.p12"), "-X", "ssl.keystore.password=secret1")
	harness.Tool(t, testtool.Kafka090, "kafka.tools.ConsoleProducer", "from 0.9\n", "--broker-list", secure, "--topic", "t", "--producer.config", settings)
	harness.Tool(t, testtool.Kafka111, "kafka.tools.ConsoleProducer", "from 1.1\n", "--broker-list", secure, "--topic", "t", "--producer.config", settings)
	harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.ConsoleProducer", "from 4.4\n", "--bootstrap-server", secure, "--topic", "t", "--command-config", settings)
	harness.Kcat(t, "from librdkafka\n", append(own, "-P", "-t", "t")...)
	want := []string{"from 0.9", "from 1.1", "from 4.4", "from librdkafka"}
	fixture.WantLines(t, "4.4", harness.Tool(t, testtool.Kafka44, "org.apache.kafka.tools.consumer.ConsoleConsumer", "", "--bootstrap-server", secure, "--topic", "t",
		"--command-config", settings, "--max-messages", "4"), want)
	fixture.WantLines(t, "1.1", harness.Tool(t, testtool.Kafka111, "kafka.tools.ConsoleConsumer", "", "--bootstrap-server", secure, "--topic", "t", "--consumer.config", settings, "--max-messages", "4"), want)
	fixture.WantLines(t, "0.9", harness.Tool(t, testtool.Kafka090, "kafka.tools.ConsoleConsumer", "", "--new-consumer", "--bootstrap-server", secure, "--topic", "t",
		"--consumer.config", settings, "--from-beginning", "--max-messages", "4"), want)
	fixture.WantLines(t, "librdkafka", harness.Kcat(t, "", append(own, "-C", "-t", "t", "-e", "-q")...), want)

	if out, err := exec.CommandContext(t.Context(), harness.Binary(t, false), "topic", "list", "-b", secure, "--command-config", settings).CombinedOutput(); err != nil || !strings.Contains(string(out), "t ") {
		t.Errorf("barnabas topic list: %v\n%s", err, out)
	}
	shell := testtool.JavaCommand(t.Context(), t, testtool.ZooKeeper395, "org.apache.zookeeper.ZooKeeperMain", "-server", one.ZooKeeper, "get", "/brokers/ids/1")
	shell.Env = append(shell.Environ(), "JAVA_TOOL_OPTIONS=-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty -Dzookeeper.client.secure=true"+
		" -Dzookeeper.ssl.trustStore.location="+in("client.trust.jks")+" -Dzookeeper.ssl.trustStore.password=secret1 -Dzookeeper.ssl.hostnameVerification=false")
	if out, err := shell.CombinedOutput(); err != nil || !strings.Contains(string(out), "SSL://"+secure) {
		t.Errorf("ZooKeeper's shell with TLS: %v\n%s", err, out)
	}
	roots := x509.NewCertPool()
	if pem, err := os.ReadFile(in("broker.pem")); err != nil || !roots.AppendCertsFromPEM(pem) {
		t.Fatal(err)
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	for _, scheme := range []string{"http://", "https://"} {
		resp, err := web.Get(scheme + one.Admin + "/livez")
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %v %v", scheme, resp, err)
			continue
		}
		_ = resp.Body.Close()
	}

	if out, err := exec.CommandContext(t.Context(), testtool.Need(t, testtool.Kcat), append(ssl, "-L", "-m", "5")...).CombinedOutput(); err == nil {
		t.Errorf("a client without a certificate is served: %s", out)
	}
	if one.Logged("TLS handshake failed", "certificate") == 0 {
		t.Errorf("the log does not say why: %s", one.Log(20))
	}
}
