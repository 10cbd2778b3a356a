package clientauth

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// properties parses key=value pairs.
func properties(pairs ...string) map[string]string {
	settings := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		settings[key] = value
	}
	return settings
}

func tempFile(t *testing.T, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// selfSigned returns a key and its certificate as PEM.
func selfSigned(t *testing.T) (key, certificate string) {
	t.Helper()
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	signed, signErr := x509.CreateCertificate(nil, template, template, private.Public(), private)
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(signErr, err); err != nil {
		t.Fatal(err)
	}
	block := func(typ string, data []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: typ, Bytes: data}))
	}
	return block("PRIVATE KEY", encoded), block("CERTIFICATE", signed)
}

const (
	withSASL     = "security.protocol=SASL_PLAINTEXT"
	withTLS      = "security.protocol=SSL"
	withOAuth    = "sasl.mechanism=OAUTHBEARER"
	withKerberos = "sasl.mechanism=GSSAPI"
	withService  = "sasl.kerberos.service.name=kafka"
	withClientID = "sasl.oauthbearer.client.id=app"
	withSecret   = "sasl.oauthbearer.client.secret=s"
	withEndpoint = tokenURLKey + "=https://127.0.0.1/token"
)

func TestInvalidSettingsAreNamed(t *testing.T) {
	t.Setenv("KRB5_CONFIG", tempFile(t, "# J\xfcrgen\n; J\xfcrgen\n")) // comments may have any bytes
	missing := filepath.Join(t.TempDir(), "missing")
	for _, c := range []struct {
		want     string
		settings []string
	}{
		{"is not one of", []string{"security.protocol=TLS"}},
		{"needs username", []string{withSASL, "sasl.mechanism=PLAIN", "sasl.username=ann"}},
		{"needs username", []string{withSASL, "sasl.mechanism=PLAIN", "sasl.password=a"}},
		{"is not supported", []string{withSASL, "sasl.mechanism=MD5", "sasl.username=ann", "sasl.password=a"}},
		{"ssl.keystore: open", []string{withTLS, "ssl.keystore.location=" + missing}},
		{"ssl.truststore: open", []string{withTLS, "ssl.truststore.location=" + missing}},
		{"is empty", []string{withTLS, "ssl.truststore.location=" + tempFile(t, "")}},
		{"service.name is missing", []string{withSASL, withKerberos}},
		{"is not a keytab", []string{withSASL, withKerberos, withService, "sasl.kerberos.keytab=" + missing}},
		{"is not a keytab", []string{withSASL, withKerberos, withService, "sasl.kerberos.keytab=" + tempFile(t, "text")}},
		{"must be the https:// URL", []string{withSASL, withOAuth, withClientID, withSecret, tokenURLKey + "=https://127.0.0.1/%zz"}},
		{"must be the https:// URL", []string{withSASL, withOAuth, withClientID, withSecret, tokenURLKey + "=https:///token"}},
		{"must be the https:// URL", []string{withSASL, withOAuth, withClientID, withSecret, tokenURLKey + "=ftp://127.0.0.1/token"}},
		{"needs clientId", []string{withSASL, withOAuth, withEndpoint, withClientID}},
		{"needs clientId", []string{withSASL, withOAuth, withEndpoint, withSecret}},
		{"sasl.jaas.config: ssl.truststore", []string{withSASL, withOAuth, withEndpoint, withClientID, withSecret, `sasl.jaas.config=M required ssl.truststore.location="` + missing + `";`}},
		{"name=value", []string{withSASL, withOAuth, withEndpoint, withClientID, withSecret, "sasl.oauthbearer.extensions=a=b,c"}},
	} {
		if _, _, err := Load(properties(c.settings...)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %q", c.settings, err, c.want)
		}
	}
}

func TestKerberosNeedsItsFiles(t *testing.T) {
	settings := properties(withSASL, withKerberos, withService)
	t.Setenv("KRB5_CONFIG", filepath.Join(t.TempDir(), "missing"))
	if _, _, err := Load(settings); !errors.Is(err, os.ErrNotExist) || !strings.HasPrefix(err.Error(), "krb5.conf") {
		t.Errorf("without krb5.conf: %v", err)
	}
	t.Setenv("KRB5CCNAME", tempFile(t, ""))
	if _, err := (Bundle{Settings: settings}).Open(); err == nil || !strings.Contains(err.Error(), "cannot use your ticket cache") {
		t.Errorf("a bundle without a keytab: %v", err)
	}
}

func TestProtocolSelectsSASLAndTLS(t *testing.T) {
	for protocol, want := range map[string]string{"": "false false", "ssl": "false true", "SASL_PLAINTEXT": "true false", "SASL_SSL": "true true"} {
		auth, _, err := Load(properties("security.protocol="+protocol, "sasl.mechanism=PLAIN", "sasl.username=ann", "sasl.password=a"))
		if got := fmt.Sprint(auth.SASL != nil, auth.TLS != nil); got != want || err != nil {
			t.Errorf("%q: SASL and TLS are %s, error %v", protocol, got, err)
		}
	}
}

// As in Java, only an empty ssl.endpoint.identification.algorithm turns the check off.
func TestHostNameIsVerifiedByDefault(t *testing.T) {
	const key = "ssl.endpoint.identification.algorithm"
	for setting, verified := range map[string]bool{"other=": true, key + "=https": true, key + "=": false} {
		auth, _, err := Load(properties(withTLS, setting))
		if err != nil {
			t.Fatal(err)
		}
		if auth.TLS.InsecureSkipVerify == verified {
			t.Errorf("%s: verified %t", setting, !verified)
		}
	}
}

func TestInlinePEMTakesPrecedenceOverAFile(t *testing.T) {
	key, certificate := selfSigned(t)
	auth, _, err := Load(properties(withTLS, "ssl.keystore.key="+key, "ssl.keystore.certificate.chain="+certificate,
		"ssl.keystore.location="+filepath.Join(t.TempDir(), "missing")))
	if err != nil || len(auth.TLS.Certificates) != 1 {
		t.Errorf("%+v, %v", auth.TLS, err)
	}
}

func TestBundleListsTheCertificatesInUse(t *testing.T) {
	key, certificate := selfSigned(t)
	files := map[string][]byte{"keystore": []byte(key + certificate), "token endpoint truststore": []byte(certificate)}
	for protocol, own := range map[string]int{"SASL_SSL": 1, "SASL_PLAINTEXT": 0} {
		settings := properties("security.protocol="+protocol, "ssl.keystore.location=k", `sasl.jaas.config=M required ssl.truststore.location="t";`)
		if got := (Bundle{Settings: settings, Files: files}).Certificates(); len(got.Own) != own || len(got.Trusted) != 1 {
			t.Errorf("%s: %d own and %d trusted certificates", protocol, len(got.Own), len(got.Trusted))
		}
	}
	lacksAStore := Bundle{Settings: properties(withTLS, "ssl.keystore.location=k", "ssl.truststore.location=t"), Files: files}
	if got := lacksAStore.Certificates(); len(got.Own) > 0 {
		t.Errorf("a bundle that cannot be opened has %d certificates", len(got.Own))
	}
}

func TestBundleWithReferencesHasOnlyTheFilesOfItsProtocol(t *testing.T) {
	store := "ssl.truststore.location=" + tempFile(t, "needs ${a:password}")
	token := tokenURLKey + "=file:" + tempFile(t, "abc")
	for protocol, want := range map[string][]string{"PLAINTEXT": nil, "SSL": {"truststore"}, "SASL_PLAINTEXT": {"token"}, "SASL_SSL": {"token", "truststore"}} {
		bundle, err := WithReferences(properties("security.protocol="+protocol, withOAuth, store, token))
		var got []string
		for purpose := range bundle.Files {
			got = append(got, purpose)
		}
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v", protocol, got, err)
		}
	}
	_, err := WithReferences(properties(withTLS, "ssl.truststore.location="+filepath.Join(t.TempDir(), "missing")))
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

func TestTokenFileIsReadOnlyForOAuth(t *testing.T) {
	file := tokenURLKey + "=file://" + tempFile(t, "abc")
	for _, c := range []struct {
		settings []string
		token    string
		requests bool
	}{
		{[]string{withSASL, withOAuth, file}, "abc", false},
		{[]string{withSASL, withOAuth, withEndpoint}, "", true},
		{[]string{withSASL, "sasl.mechanism=PLAIN", file}, "", false},
		{[]string{withTLS, withOAuth, file}, "", false},
	} {
		bundle, err := Bundle{Settings: properties(c.settings...)}.WithCurrentToken()
		if err != nil || string(bundle.Files["token"]) != c.token || bundle.RequestsTokens() != c.requests {
			t.Errorf("%q: token %q, requests tokens %t, error %v", c.settings, bundle.Files["token"], bundle.RequestsTokens(), err)
		}
	}
}

func TestResponseWithoutAUsableTokenFailsAuthentication(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/empty":
			fmt.Fprint(w, `{}`)
		case "/malformed":
			fmt.Fprint(w, `{"access_token":"abc","expires_in":[]}`)
		case "/failed":
			http.Error(w, `{"access_token":"abc"}`, http.StatusInternalServerError)
		}
	}))
	defer server.Close()
	for _, path := range []string{"/empty", "/malformed", "/failed"} {
		auth, _, err := Load(properties(withSASL, withOAuth, withClientID, withSecret, tokenURLKey+"="+server.URL+path))
		if err != nil {
			t.Fatal(err)
		}
		if _, first, err := auth.SASL.Authenticate(t.Context(), ""); !errors.Is(err, ErrNoToken) {
			t.Errorf("%s: %q, %v", path, first, err)
		}
	}
}
