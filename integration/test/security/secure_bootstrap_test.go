package security

import (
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
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"software.sslmate.com/src/go-pkcs12"
)

// The CLI alone can bootstrap, administer and use a cluster that requires authentication on all
// ports.
func TestBootstrapWithAuthenticationOnAllPorts(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		write := func(name string, lines ...string) string {
			name = filepath.Join(dir, name)
			if err := os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
				t.Fatal(err)
			}
			return name
		}
		c := harness.Prepare(t, harness.Options{Joined: true})
		one := c.Nodes[0]
		host, _, _ := net.SplitHostPort(one.Kafka)
		tomorrow := time.Now().Add(24 * time.Hour)
		ca := issue(t, dir, "ca", tomorrow, nil)
		issue(t, dir, "broker", tomorrow, ca, net.ParseIP(host))
		issue(t, dir, "client", tomorrow, ca)
		one.Configure(map[string]string{
			"listeners": "SASL_PLAINTEXT://" + one.Kafka, "advertised.listeners": "SASL_PLAINTEXT://" + one.Kafka, "sasl.enabled.mechanisms": "SCRAM-SHA-512",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin;User:client",
			"zookeeper.sasl.jaas.config": `org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="open sesame";`,
			"ssl.keystore.location":      filepath.Join(dir, "broker.p12"), "ssl.keystore.password": "secret1",
			"ssl.truststore.location": filepath.Join(dir, "ca.p12"), "ssl.truststore.password": "secret1", "ssl.client.auth": "required",
			"ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/,DEFAULT",
		})
		one.Start()
		login := func(password string) string {
			return `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="` + password + `";`
		}
		const password, mechanism = `open sesame`, "sasl.mechanism=SCRAM-SHA-512"
		trust := []string{"ssl.truststore.location=" + filepath.Join(dir, "ca.p12"), "ssl.truststore.password=secret1"}
		admin := write("admin", "security.protocol=SASL_PLAINTEXT", mechanism, login(password))
		wrong := write("wrong", "security.protocol=SASL_PLAINTEXT", mechanism, login("open barley"))
		overTLS := write("tls", append(trust, "security.protocol=SASL_SSL", mechanism, login(password))...)
		certified := write("certified", append(trust, "security.protocol=SSL", "ssl.keystore.location="+filepath.Join(dir, "client.p12"), "ssl.keystore.password=secret1")...)

		const said = "open sesame\n"
		check := func(input, want string, args ...string) {
			t.Helper()
			if out, err := fixture.RunCLI(t, input, args...); !strings.Contains(out, want) {
				t.Errorf("%s: %v\n%s\nwant %s", strings.Join(args, " "), err, out, want)
			}
		}
		testtool.Eventually(t, harness.StartLimit, func() error { // wait for the port to open
			if out, _ := fixture.RunCLI(t, said, "cluster", "init", "-a", one.Admin, "--user", "bob"); !strings.Contains(out, "add User:bob to super.users") {
				return fmt.Errorf("init with a user outside super.users: %s", out)
			}
			return nil
		})
		testtool.Eventually(t, harness.StartLimit, func() error {
			if out, err := fixture.RunCLI(t, said, "cluster", "init", "-a", one.Admin, "--user", "admin"); err != nil || !strings.Contains(out, "initialized") {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		testtool.Eventually(t, harness.StartLimit, func() error {
			out, err := fixture.RunCLI(t, "", "topic", "create", "orders", "-b", one.Kafka, "--command-config", admin)
			if err != nil && !strings.Contains(out, "exists") {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})

		const refused, joins = "request rejected", "add other nodes"
		check("", refused, "cluster", "token", "-a", one.Admin)
		check("", refused, "cluster", "token", "-a", one.Admin, "--command-config", wrong)
		for _, who := range []string{admin, overTLS, certified} {
			check("", joins, "cluster", "token", "-a", one.Admin, "--command-config", who)
		}
		check("", "feature level", "cluster", "level", "-a", one.Admin, "--command-config", admin)

		if out, err := fixture.RunCLI(t, "", "zk", "ls", "/brokers/topics", "-z", one.ZooKeeper); err != nil || strings.Contains(out, "orders") {
			t.Errorf("unauthenticated topic listing: %v %s", err, out)
		}
		check("", "authentication failed for admin", "zk", "ls", "/brokers/topics", "-z", one.ZooKeeper, "--command-config", wrong)
		for _, who := range []string{admin, overTLS, certified} {
			check("", "orders", "zk", "ls", "/brokers/topics", "-z", one.ZooKeeper, "--command-config", who)
		}
		check("a book\n", "", "produce", "--topic", "orders", "-b", one.Kafka, "--command-config", admin)
		check("", "a book", "consume", "--topic", "orders", "-z", one.ZooKeeper, "--group", "readers", "--from-beginning", "--count", "1", "--command-config", admin)
		check("", "authentication failed for admin", "consume", "--topic", "orders", "-z", one.ZooKeeper, "--group", "readers", "--command-config", wrong)
		for _, line := range [][]string{{"console: not authorized", "path=/v1/cluster/token", "authentication required"}, {"console: not authorized", "user=admin", "invalid user name or password"},
			{"console: a client changed the cluster", "User:client", "/v1/cluster/token"}, {"zookeeper: authentication failed", "user=admin"}} {
			if one.Logged(line...) == 0 {
				t.Errorf("the log does not say %q: %s", line, one.Log(30))
			}
		}
	})
}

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
