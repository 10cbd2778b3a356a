package migrate

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// storeFile returns a PEM file with a key and its self-signed certificate.
func storeFile(t *testing.T, name string, left time.Duration) string {
	public, private, err := ed25519.GenerateKey(nil)
	noError(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(left)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	noError(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	noError(t, err)
	file := filepath.Join(t.TempDir(), name+".pem")
	putFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), file)
	return file
}

// brokerWithTLS has a listener with this protocol, and a CA that lasts as long as given.
func brokerWithTLS(t *testing.T, protocol string, left time.Duration, settings string) *Host {
	h, _ := loneBroker(t)
	configure(t, h, "listeners="+protocol+"://"+h.Config.Listeners[0].Address()+" sasl.enabled.mechanisms=SCRAM-SHA-512 "+settings+
		" ssl.keystore.location="+storeFile(t, "broker", time.Hour)+" ssl.truststore.location="+storeFile(t, "ca", left))
	return h
}

func TestCheckBlocksIfAListenerWouldRefuseCertificates(t *testing.T) {
	t.Parallel()
	const expired, ignored = `certificate "CN=ca" expired on`, "--override listener.name.sasl_ssl.ssl.client.auth=none"
	const overSASL = "listener.name.sasl_ssl.ssl.client.auth=required"
	for name, c := range map[string]struct {
		protocol, settings string
		left               time.Duration
		release            kafkameta.Release
		blocker            string
	}{
		"valid CA":               {"SSL", "ssl.client.auth=required", time.Hour, "1.1.1", ""},
		"expired CA":             {"SSL", "ssl.client.auth=required", -time.Hour, "1.1.1", expired},
		"optional certificates":  {"SSL", "ssl.client.auth=requested", -time.Hour, "1.1.1", expired},
		"no certificates":        {"SSL", "", -time.Hour, "1.1.1", ""},
		"SASL":                   {"SASL_SSL", "ssl.client.auth=required", -time.Hour, "1.1.1", ""},
		"key that had no effect": {"SASL_SSL", overSASL, time.Hour, "2.7", ignored},
		"key that had an effect": {"SASL_SSL", overSASL, time.Hour, "2.8", ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := brokerWithTLS(t, c.protocol, c.left, c.settings)
			h.Release = c.release
			report, err := h.Check(t.Context())
			noError(t, err)
			expectMentions(t, report, "only these cipher suites")
			if c.blocker == "" {
				noError(t, report.Findings.Err())
				return
			}
			expectError(t, report.Findings.Err(), c.blocker)
			expectError(t, report.Findings.Err(), acceptLockoutFlag)

			h.AcceptTLSLockout = true
			report, err = h.Check(t.Context())
			noError(t, err)
			expectMentions(t, report, c.blocker, "No blockers", acceptLockoutFlag)
		})
	}
}

func TestAcceptedLockoutLastsUntilARollback(t *testing.T) {
	t.Parallel()
	h := brokerWithTLS(t, "SSL", -time.Hour, "ssl.client.auth=required")
	_, err := h.Prepare(t.Context(), 0)
	expectError(t, err, acceptLockoutFlag)
	for _, h.AcceptTLSLockout = range []bool{true, false, false} {
		_, err = h.Prepare(t.Context(), 0)
		noError(t, err)
	}
	h.record.Phase = rolledBack
	in := newInspection()
	h.newPlanner().blockTLSLockouts(in)
	expectError(t, in.findings.Err(), acceptLockoutFlag)
}

func tlsChanges(t *testing.T, release kafkameta.Release, settings string) string {
	c, err := config.Parse(settingsOf("listeners=PLAINTEXT://:1,SSL://:2 ssl.keystore.location=keys "+settings), "localhost")
	noError(t, err)
	var findings Findings
	findings.warnOfTLSChanges(c, release)
	expectEqual(t, findings.Blockers(), 0)
	return findings.String()
}

func TestCheckListsTheVersionsAndSuitesThatEnd(t *testing.T) {
	const (
		oldVersions, ssl3 = "(TLSv1, TLSv1.1)", "(SSLv3)"
		rsa, dhe, listed  = "TLS_RSA_WITH_AES_128_CBC_SHA,", "*_DHE_*", "(TLS_DHE_RSA_WITH_AES_128_CBC_SHA)"
		certificates      = "has a DSA key"
	)
	all := []string{oldVersions, ssl3, rsa, dhe, listed, certificates}
	expectOnly(t, tlsChanges(t, "2.4", ""), all, oldVersions, rsa, dhe)
	expectOnly(t, tlsChanges(t, "2.5", "ssl.client.auth=required"), all, rsa, dhe, certificates)
	expectOnly(t, tlsChanges(t, "1.1", "ssl.enabled.protocols=SSLv3,TLSv1,TLSv1.2"), all, ssl3, rsa, dhe)
	expectOnly(t, tlsChanges(t, "2.8", "ssl.enabled.protocols=TLSv1.3"), all)
	expectOnly(t, tlsChanges(t, "2.8", "ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA,TLS_DHE_RSA_WITH_AES_128_CBC_SHA"), all, listed)

	var suggested []string
	for _, match := range regexp.MustCompile(`--override (\S+)`).FindAllStringSubmatch(tlsChanges(t, "1.1", ""), -1) {
		suggested = append(suggested, match[1])
	}
	expectEqual(t, tlsChanges(t, "1.1", strings.Join(suggested, " ")), "")
}
