package security

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// pythonClient retries listing topics and prints its library's errors. It authenticates with a
// certificate or SASL.
const pythonClient = `
import logging, sys, time
library, addr, ca, mechanism, secret = sys.argv[1:]
logging.basicConfig(level=logging.INFO)
protocol = "SASL_SSL" if mechanism else "SSL"
def kafka_python():
    import kafka
    more = dict(sasl_mechanism=mechanism, sasl_plain_username="alice", sasl_plain_password=secret) if mechanism else dict(ssl_certfile=secret, ssl_keyfile=secret)
    return kafka.KafkaConsumer(bootstrap_servers=addr, api_version=(2, 5), security_protocol=protocol, ssl_cafile=ca, **more).topics()
def librdkafka():
    import confluent_kafka
    more = {"sasl.mechanism": mechanism, "sasl.username": "alice", "sasl.password": secret} if mechanism else {"ssl.certificate.location": secret, "ssl.key.location": secret}
    return confluent_kafka.Producer({"bootstrap.servers": addr, "security.protocol": protocol, "ssl.ca.location": ca, **more}).list_topics(timeout=60).topics
def kazoo():
    import kazoo.client
    c = kazoo.client.KazooClient(addr, use_ssl=True, ca=ca, certfile=secret, keyfile=secret)
    c.start(timeout=60)
    return c.get_children("/brokers/topics")
while True:
    try:
        print("served", list(globals()[library]()), flush=True)
        break
    except Exception as e:
        print(repr(e), flush=True)
        time.sleep(0.1)
`

// issue writes a certificate for 127.0.0.1 and further addresses to name.pem and name.p12. If by is
// nil, it creates a self-signed CA.
func issue(t *testing.T, dir, name string, until time.Time, by *tls.Certificate, also ...net.IP) *tls.Certificate {
	t.Helper()
	must := func(b []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: until,
		IPAddresses: append(also, net.IPv4(127, 0, 0, 1))}
	if by == nil { // all CAs share a name, since clients only present certificates of CAs that the broker lists
		cert.Subject.CommonName, cert.IsCA, cert.BasicConstraintsValid, cert.KeyUsage = "authority", true, true, x509.KeyUsageCertSign
		by = &tls.Certificate{Leaf: cert, PrivateKey: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, cert, by.Leaf, key.Public(), by.PrivateKey))
	if cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	store := must(pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{cert}, "secret1"))
	if !cert.IsCA {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})...)
		store = must(pkcs12.Modern.Encode(key, cert, nil, "secret1"))
	}
	must(nil, os.WriteFile(filepath.Join(dir, name+".pem"), text, 0o600))
	must(nil, os.WriteFile(filepath.Join(dir, name+".p12"), store, 0o600))
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: cert}
}

// runUntilOutput reruns a client until it prints text. One run may not suffice, since a connection
// reset can discard the error.
func runUntilOutput(t *testing.T, who, text string, client func(context.Context) *exec.Cmd) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	var said []string
	for ctx.Err() == nil {
		cmd := client(ctx)
		out, err := cmd.StdoutPipe()
		if err == nil {
			cmd.Stderr = cmd.Stdout
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for lines := bufio.NewScanner(out); !found && lines.Scan(); {
			found, said = strings.Contains(lines.Text(), text), append(said[max(len(said)-20, 0):], lines.Text())
		}
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		if found {
			return
		}
	}
	t.Fatalf("%s does not say %q:\n%s", who, text, strings.Join(said, "\n"))
}

// An expired certificate, an unknown CA or a wrong password gives each client its protocol's error,
// and the broker logs the cause. Valid credentials work.
func TestAuthenticationErrorsReachClients(t *testing.T) {
	t.Parallel()
	python, dir, tomorrow := testtool.Need(t, testtool.Python), t.TempDir(), time.Now().Add(24*time.Hour)
	in := func(name string) string { return filepath.Join(dir, name) }
	ours := issue(t, dir, "ours", tomorrow, nil)
	issue(t, dir, "broker", tomorrow, ours)
	shown := map[string]*tls.Certificate{"good": issue(t, dir, "good", tomorrow, ours), "expired": issue(t, dir, "expired", time.Now().Add(-24*time.Hour), ours),
		"foreign": issue(t, dir, "foreign", tomorrow, issue(t, dir, "theirs", tomorrow, nil))}
	c := harness.Prepare(t, harness.Options{})
	one, port := c.Nodes[0], testtool.FreePorts(t, 2)
	byCertificate, byPassword := fmt.Sprintf("127.0.0.1:%d", port), fmt.Sprintf("127.0.0.1:%d", port+1)
	more := ",SSL://" + byCertificate + ",SASL_SSL://" + byPassword
	one.Configure(map[string]string{
		"listeners": one.Property("listeners") + more, "advertised.listeners": one.Property("advertised.listeners") + more,
		"ssl.keystore.location": in("broker.p12"), "ssl.keystore.password": "secret1", "ssl.truststore.location": in("ours.p12"), "ssl.truststore.password": "secret1",
		"ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", "listener.name.sasl_ssl.plain.sasl.jaas.config": plainUsers,
		"zookeeper.sasl.jaas.config": `org.apache.zookeeper.server.auth.DigestLoginModule required user_alice="in wonderland";`,
	})
	one.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	if out, err := fixture.RunCLI(t, "in wonderland\n", "user", "set", "alice", "-b", one.Kafka); err != nil {
		t.Fatal(err, out)
	}

	roots := x509.NewCertPool()
	roots.AddCert(ours.Leaf)
	franz := func(want, logged, addr string, opts ...kgo.Opt) { // runs first, since repeated log messages are suppressed
		t.Helper()
		testtool.Eventually(t, harness.StartLimit, func() error {
			cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr))...)
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Ping(t.Context()); !strings.Contains(fmt.Sprint(err), want) || one.Logged(logged) == 0 {
				return fmt.Errorf("franz-go: %v, want %q, and %q in the log: %s", err, want, logged, one.Log(20))
			}
			return nil
		})
	}
	showing := func(name string) kgo.Opt {
		return kgo.DialTLSConfig(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{*shown[name]}})
	}
	franz("<nil>", "serving clients", byCertificate, showing("good"))
	franz("tls: bad certificate", "certificate has expired", byCertificate, showing("expired"))
	franz("tls: bad certificate", "signed by unknown authority", byCertificate, showing("foreign"))
	franz("SASL_AUTHENTICATION_FAILED", "authentication with SCRAM-SHA-512 failed", byPassword, showing("good"), kgo.SASL(scram.Auth{User: "alice", Pass: "wrong"}.AsSha512Mechanism()))

	script := func(want, library, addr, mechanism, secret string) {
		t.Helper()
		runUntilOutput(t, library+" "+mechanism, want, func(ctx context.Context) *exec.Cmd {
			return exec.CommandContext(ctx, python, "-c", pythonClient, library, addr, in("ours.pem"), mechanism, secret)
		})
	}
	const served = "served ['t']"
	for library, addr := range map[string]string{"kafka_python": byCertificate, "librdkafka": byCertificate, "kazoo": one.ZooKeeper} {
		script(served, library, addr, "", in("good.pem"))
		script("alert bad certificate", library, addr, "", in("expired.pem"))
		script("alert bad certificate", library, addr, "", in("foreign.pem"))
	}
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		script(served, "kafka_python", byPassword, mechanism, "in wonderland")
		script("Connection reset during recv", "kafka_python", byPassword, mechanism, "wrong") // SaslHandshake v0 reports failure only by disconnecting
		script("SASL authentication error", "librdkafka", byPassword, mechanism, "wrong")
	}

	producer := func(tool testtool.Tool, want, addr string, settings ...string) {
		t.Helper()
		file := settingsFile(t, append(settings, "ssl.truststore.type=PKCS12", "ssl.truststore.location="+in("ours.p12"), "ssl.truststore.password=secret1")...)
		class, server, config := "kafka.tools.ConsoleProducer", "--broker-list", "--producer.config"
		if tool == testtool.Kafka44 {
			class, server, config = "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", "--command-config"
		}
		runUntilOutput(t, string(tool), want, func(ctx context.Context) *exec.Cmd {
			cmd := testtool.JavaCommand(ctx, t, tool, class, server, addr, "--topic", "t", config, file)
			cmd.Stdin, cmd.Env = strings.NewReader("x\n"), append(cmd.Environ(), javaTLSDebug)
			return cmd
		})
	}
	const alert = "Received fatal alert: bad_certificate"
	for _, name := range []string{"expired", "foreign"} {
		for _, tool := range []testtool.Tool{testtool.Kafka090, testtool.Kafka111, testtool.Kafka44} {
			producer(tool, alert, byCertificate, "security.protocol=SSL", "ssl.keystore.type=PKCS12", "ssl.keystore.location="+in(name+".p12"), "ssl.keystore.password=secret1")
		}
		runUntilOutput(t, "ZooKeeper's shell", alert, func(ctx context.Context) *exec.Cmd {
			cmd := testtool.JavaCommand(ctx, t, testtool.ZooKeeper395, "org.apache.zookeeper.ZooKeeperMain", "-server", one.ZooKeeper, "ls", "/")
			cmd.Env = append(cmd.Environ(), javaTLSDebug+" -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty -Dzookeeper.client.secure=true"+
				" -Dzookeeper.ssl.trustStore.location="+in("ours.p12")+" -Dzookeeper.ssl.trustStore.password=secret1 -Dzookeeper.ssl.hostnameVerification=false"+
				" -Dzookeeper.ssl.keyStore.location="+in(name+".p12")+" -Dzookeeper.ssl.keyStore.password=secret1")
			return cmd
		})
	}
	jaas := in("wrong.jaas")
	if err := os.WriteFile(jaas, []byte(`Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="alice" password="wrong"; };`), 0o600); err != nil {
		t.Fatal(err)
	}
	runUntilOutput(t, "ZooKeeper's shell", "state:AuthFailed", func(ctx context.Context) *exec.Cmd {
		cmd := testtool.JavaCommand(ctx, t, testtool.ZooKeeper395, "org.apache.zookeeper.ZooKeeperMain", "-server", one.ZooKeeper, "ls", "/")
		cmd.Env = append(cmd.Environ(), "JAVA_TOOL_OPTIONS=-Dzookeeper.fips-mode=false -Djava.security.auth.login.config="+jaas)
		return cmd
	})
	producer(testtool.Kafka111, "SaslAuthenticationException", byPassword, "security.protocol=SASL_SSL", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="wrong";`)
}

// javaTLSDebug makes Java print TLS alerts. Otherwise 0.9 clients reconnect silently.
const javaTLSDebug = "JAVA_TOOL_OPTIONS=-Djavax.net.debug=ssl"
