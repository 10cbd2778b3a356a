//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package security

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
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
	b := startAuthBroker(t)
	t.Run("franz-go", b.testFranzGo) // first, because it checks the log, which suppresses repeated messages
	t.Run("Python with certificates", b.testPythonCertificates)
	t.Run("Python with passwords", b.testPythonPasswords)
	t.Run("Java with certificates", b.testJavaCertificates)
	t.Run("Java with passwords", b.testJavaPasswords)
}

// authBroker is a broker with the topic t and the user alice. It trusts the CA "ours". The client
// certificates are "good", "expired", and "foreign", which another CA has signed.
type authBroker struct {
	node         *harness.Node
	sslAddr      string // requires a client certificate
	saslAddr     string // requires a password
	dir          string // holds NAME.pem and NAME.p12 for each certificate
	ca           *tls.Certificate
	certificates map[string]*tls.Certificate // of clients, by name
	python       string                      // the interpreter
}

func (b *authBroker) file(name string) string { return filepath.Join(b.dir, name) }

func startAuthBroker(t *testing.T) *authBroker {
	b := &authBroker{python: testtool.Need(t, testtool.Python), dir: t.TempDir()}
	yesterday, tomorrow := time.Now().Add(-24*time.Hour), time.Now().Add(24*time.Hour)
	b.ca = issue(t, b.dir, "ours", tomorrow, nil)
	issue(t, b.dir, "broker", tomorrow, b.ca)
	b.certificates = map[string]*tls.Certificate{
		"good":    issue(t, b.dir, "good", tomorrow, b.ca),
		"expired": issue(t, b.dir, "expired", yesterday, b.ca),
		"foreign": issue(t, b.dir, "foreign", tomorrow, issue(t, b.dir, "theirs", tomorrow, nil)),
	}
	c := harness.Prepare(t, harness.Options{})
	b.node = c.Nodes[0]
	port := testtool.FreePorts(t, 2)
	b.sslAddr, b.saslAddr = fmt.Sprintf("127.0.0.1:%d", port), fmt.Sprintf("127.0.0.1:%d", port+1)
	secured := ",SSL://" + b.sslAddr + ",SASL_SSL://" + b.saslAddr
	b.node.Configure(map[string]string{
		"listeners":                                     b.node.Property("listeners") + secured,
		"advertised.listeners":                          b.node.Property("advertised.listeners") + secured,
		"ssl.keystore.location":                         b.file("broker.p12"),
		"ssl.keystore.password":                         "secret1",
		"ssl.truststore.location":                       b.file("ours.p12"),
		"ssl.truststore.password":                       "secret1",
		"ssl.client.auth":                               "required",
		"sasl.enabled.mechanisms":                       "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_ssl.plain.sasl.jaas.config": plainUsers,
		"zookeeper.sasl.jaas.config":                    `org.apache.zookeeper.server.auth.DigestLoginModule required user_alice="in wonderland";`,
	})
	b.node.Start()
	c.AwaitServing()
	harness.CreateTopic(t, c.Brokers(), "t", 1, 1, nil)
	if out, err := fixture.RunCLI(t, "in wonderland\n", "user", "set", "alice", "-b", b.node.Kafka); err != nil {
		t.Fatal(err, out)
	}
	return b
}

func (b *authBroker) testFranzGo(t *testing.T) {
	roots := x509.NewCertPool()
	roots.AddCert(b.ca.Leaf)
	for _, c := range []struct{ addr, certificate, password, wantError, wantLog string }{
		{addr: b.sslAddr, certificate: "good", wantError: "<nil>", wantLog: "serving clients"},
		{addr: b.sslAddr, certificate: "expired", wantError: "tls: bad certificate", wantLog: "certificate has expired"},
		{addr: b.sslAddr, certificate: "foreign", wantError: "tls: bad certificate", wantLog: "signed by unknown authority"},
		{addr: b.saslAddr, certificate: "good", password: "wrong", wantError: "SASL_AUTHENTICATION_FAILED", wantLog: "authentication with SCRAM-SHA-512 failed"},
	} {
		opts := []kgo.Opt{kgo.SeedBrokers(c.addr), kgo.DialTLSConfig(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{*b.certificates[c.certificate]}})}
		if c.password != "" {
			opts = append(opts, kgo.SASL(scram.Auth{User: "alice", Pass: c.password}.AsSha512Mechanism()))
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			cl, err := kgo.NewClient(opts...)
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := cl.Ping(t.Context()); !strings.Contains(fmt.Sprint(err), c.wantError) || b.node.Logged(c.wantLog) == 0 {
				return fmt.Errorf("got %v, want %q, and %q in the log: %s", err, c.wantError, c.wantLog, b.node.Log(20))
			}
			return nil
		})
	}
}

// pythonServed is the output of pythonClient after it has authenticated.
const pythonServed = "served ['t']"

// pythonAttempt holds the arguments of pythonClient, and the output to wait for.
type pythonAttempt struct {
	library, addr string
	mechanism     string // of SASL; empty to authenticate with a certificate
	secret        string // the password, or the certificate's file
	want          string
}

func (b *authBroker) runPython(t *testing.T, a pythonAttempt) {
	t.Helper()
	runUntilOutput(t, a.library, a.want, func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, b.python, "-c", pythonClient, a.library, a.addr, b.file("ours.pem"), a.mechanism, a.secret)
	})
}

func (b *authBroker) testPythonCertificates(t *testing.T) {
	for library, addr := range map[string]string{"kafka_python": b.sslAddr, "librdkafka": b.sslAddr, "kazoo": b.node.ZooKeeper} {
		t.Run(library, func(t *testing.T) {
			b.runPython(t, pythonAttempt{library: library, addr: addr, secret: b.file("good.pem"), want: pythonServed})
			b.runPython(t, pythonAttempt{library: library, addr: addr, secret: b.file("expired.pem"), want: "alert bad certificate"})
			b.runPython(t, pythonAttempt{library: library, addr: addr, secret: b.file("foreign.pem"), want: "alert bad certificate"})
		})
	}
}

func (b *authBroker) testPythonPasswords(t *testing.T) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		t.Run(mechanism, func(t *testing.T) {
			for _, a := range []pythonAttempt{
				{library: "kafka_python", secret: "in wonderland", want: pythonServed},
				{library: "kafka_python", secret: "wrong", want: "Connection reset during recv"}, // SaslHandshake v0 reports failure only by disconnecting
				{library: "librdkafka", secret: "wrong", want: "SASL authentication error"},
			} {
				a.addr, a.mechanism = b.saslAddr, mechanism
				b.runPython(t, a)
			}
		})
	}
}

func (b *authBroker) testJavaCertificates(t *testing.T) {
	const alert = "Received fatal alert: bad_certificate"
	for _, certificate := range []string{"expired", "foreign"} {
		t.Run(certificate, func(t *testing.T) {
			keystore := b.file(certificate + ".p12")
			for _, tool := range []testtool.Tool{testtool.Kafka090, testtool.Kafka111, testtool.Kafka44} {
				producer := b.consoleProducer(t, tool, b.sslAddr,
					"security.protocol=SSL", "ssl.keystore.type=PKCS12", "ssl.keystore.location="+keystore, "ssl.keystore.password=secret1")
				runUntilOutput(t, string(tool), alert, producer)
			}
			shell := b.zooKeeperShell(t, javaTLSDebug+" -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty -Dzookeeper.client.secure=true"+
				" -Dzookeeper.ssl.trustStore.location="+b.file("ours.p12")+" -Dzookeeper.ssl.trustStore.password=secret1 -Dzookeeper.ssl.hostnameVerification=false"+
				" -Dzookeeper.ssl.keyStore.location="+keystore+" -Dzookeeper.ssl.keyStore.password=secret1")
			runUntilOutput(t, "ZooKeeper's shell", alert, shell)
		})
	}
}

func (b *authBroker) testJavaPasswords(t *testing.T) {
	jaas := b.file("wrong.jaas")
	if err := os.WriteFile(jaas, []byte(`Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="alice" password="wrong"; };`), 0o600); err != nil {
		t.Fatal(err)
	}
	shell := b.zooKeeperShell(t, "JAVA_TOOL_OPTIONS=-Dzookeeper.fips-mode=false -Djava.security.auth.login.config="+jaas)
	runUntilOutput(t, "ZooKeeper's shell", "state:AuthFailed", shell)

	producer := b.consoleProducer(t, testtool.Kafka111, b.saslAddr, "security.protocol=SASL_SSL", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="wrong";`)
	runUntilOutput(t, string(testtool.Kafka111), "SaslAuthenticationException", producer)
}

// consoleProducer returns a client that trusts the broker and sends one record.
func (b *authBroker) consoleProducer(t *testing.T, tool testtool.Tool, addr string, settings ...string) func(context.Context) *exec.Cmd {
	file := settingsFile(t, append(settings, "ssl.truststore.type=PKCS12", "ssl.truststore.location="+b.file("ours.p12"), "ssl.truststore.password=secret1")...)
	class, serverFlag, configFlag := "kafka.tools.ConsoleProducer", "--broker-list", "--producer.config"
	if tool == testtool.Kafka44 {
		class, serverFlag, configFlag = "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", "--command-config"
	}
	return func(ctx context.Context) *exec.Cmd {
		cmd := testtool.JavaCommand(ctx, t, tool, class, serverFlag, addr, "--topic", "t", configFlag, file)
		cmd.Stdin, cmd.Env = strings.NewReader("x\n"), append(cmd.Environ(), javaTLSDebug)
		return cmd
	}
}

// zooKeeperShell returns a client that lists the root znode, with one more environment variable.
func (b *authBroker) zooKeeperShell(t *testing.T, variable string) func(context.Context) *exec.Cmd {
	return func(ctx context.Context) *exec.Cmd {
		cmd := testtool.JavaCommand(ctx, t, testtool.ZooKeeper395, "org.apache.zookeeper.ZooKeeperMain", "-server", b.node.ZooKeeper, "ls", "/")
		cmd.Env = append(cmd.Environ(), variable)
		return cmd
	}
}

// javaTLSDebug makes Java print TLS alerts. Otherwise 0.9 clients reconnect silently.
const javaTLSDebug = "JAVA_TOOL_OPTIONS=-Djavax.net.debug=ssl"
