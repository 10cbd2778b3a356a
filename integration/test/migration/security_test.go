package migration

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

const (
	storePassword = "store-secret"
	userPassword  = "alice-secret"
	scramModule   = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
)

// security is a SASL_SSL listener with SCRAM and an authorizer. High-level consumers need the plaintext listener beside it.
type security struct {
	dir     string
	release reference.Release
	roots   *x509.CertPool
}

func newSecurity(t *testing.T, dir string, release reference.Release) *security {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "kafka"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	for i := range byte(9) {
		template.IPAddresses = append(template.IPAddresses, net.IPv4(127, 0, 0, 11+i))
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(err)
	certificate, err := x509.ParseCertificate(der)
	must(err)
	keys, err := pkcs12.LegacyDES.Encode(key, certificate, nil, storePassword)
	must(err)
	trusted, err := pkcs12.LegacyDES.EncodeTrustStore([]*x509.Certificate{certificate}, storePassword)
	must(err)
	must(os.WriteFile(filepath.Join(dir, "keystore.p12"), keys, 0o600))
	must(os.WriteFile(filepath.Join(dir, "truststore.p12"), trusted, 0o600))
	must(os.WriteFile(filepath.Join(dir, "jaas.conf"), []byte("KafkaServer { "+scramModule+" };\n"), 0o600))
	s := &security{dir: dir, release: release, roots: x509.NewCertPool()}
	s.roots.AddCert(certificate)
	return s
}

func (s *security) jvm() []string {
	return []string{"-Djava.security.auth.login.config=" + filepath.Join(s.dir, "jaas.conf"), "-Dzookeeper.sasl.client=false"}
}

func (s *security) properties(h *reference.Host) []string {
	if s == nil {
		return nil
	}
	return append(authorizerSettings(s.release), "listeners=PLAINTEXT://"+h.Addr(h.Ports.Kafka)+",SASL_SSL://"+h.Addr(h.Ports.Secure),
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
		"ssl.keystore.type=PKCS12", "ssl.keystore.location="+filepath.Join(s.dir, "keystore.p12"), "ssl.keystore.password="+storePassword,
		"ssl.truststore.type=PKCS12", "ssl.truststore.location="+filepath.Join(s.dir, "truststore.p12"), "ssl.truststore.password="+storePassword)
}

func authorizerSettings(release reference.Release) []string {
	authorizer := "kafka.security.auth.SimpleAclAuthorizer"
	if release.AtLeast("2.8.2") {
		authorizer = "kafka.security.authorizer.AclAuthorizer"
	}
	return []string{"authorizer.class.name=" + authorizer, "super.users=User:ANONYMOUS"}
}

// authorizerOverrides returns the flags that `migrate check` asks for on a host whose own server applies no authorizer.
func (c *cluster) authorizerOverrides(h *reference.Host) (flags []string) {
	if appliesItsOwn := h.Config != "" && c.Release.AtLeast("0.9.0.1"); appliesItsOwn {
		return nil
	}
	properties, err := os.ReadFile(c.Brokers[0].Config)
	c.must(err)
	settings := authorizerSettings(c.Release)
	if !strings.Contains(string(properties), settings[0]) {
		return nil
	}
	for _, setting := range settings {
		flags = append(flags, "--override", setting)
	}
	return flags
}

// seedSecurity creates a quota and the user alice, who may use only the topic "secured".
func (c *cluster) seedSecurity() {
	c.tool("kafka.admin.ConfigCommand", "--zookeeper", c.Connect(), "--alter", "--entity-type", "users", "--entity-name", "alice",
		"--add-config", "SCRAM-SHA-256=[password="+userPassword+"],SCRAM-SHA-512=[password="+userPassword+"]")
	c.setZnodes(object{c.Chroot + "/config/clients/reports": object{"version": 1, "config": object{"producer_byte_rate": "5000000"}}})
	if !c.Release.AtLeast("1.1.1") {
		c.tool("kafka.admin.AclCommand", "--authorizer-properties", "zookeeper.connect="+c.Connect(), "--add",
			"--allow-principal", "User:alice", "--operation", "All", "--topic", "secured")
		return
	}
	admin := kadm.NewClient(c.client())
	defer admin.Close()
	acl := kadm.NewACLs().Allow("User:alice").AllowHosts("*").Operations(kadm.OpAll)
	if c.Release.AtLeast("2.8.2") {
		acl.Topics("secur").ResourcePatternType(kadm.ACLPatternPrefixed)
	} else {
		acl.Topics("secured").ResourcePatternType(kadm.ACLPatternLiteral)
	}
	results, err := admin.CreateACLs(c.context(), acl)
	c.must(err)
	c.must(results[0].Err)
}

func (c *cluster) asAlice(password string) []kgo.Opt {
	h := c.Brokers[0]
	return []kgo.Opt{kgo.SeedBrokers(h.Addr(h.Ports.Secure)), kgo.DialTLSConfig(&tls.Config{RootCAs: c.security.roots}),
		kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism()), kgo.DisableIdempotentWrite()}
}

// verifySecurity checks that barnabas enforces the imported credentials and ACLs.
func (c *cluster) verifySecurity() {
	alice, impostor := c.client(c.asAlice(userPassword)...), c.client(c.asAlice("wrong")...)
	defer alice.Close()
	defer impostor.Close()
	if err := alice.ProduceSync(c.context(), &kgo.Record{Topic: "codecs"}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		c.t.Errorf("writing without an ACL: %v", err)
	}
	if err := impostor.Ping(c.context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		c.t.Errorf("authenticating with a wrong password: %v", err)
	}
}
