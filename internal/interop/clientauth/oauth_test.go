package clientauth

import (
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func TestTokenEndpointSettings(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch id, secret, _ := r.BasicAuth(); {
		case r.URL.Path != "/token":
			http.Redirect(w, r, "/token", http.StatusTemporaryRedirect)
		case id != "app" || secret != "a+b" || r.PostFormValue("grant_type") != "client_credentials":
			http.Error(w, `{"error":"invalid_client","error_description":"private"}`, http.StatusUnauthorized)
		default:
			fmt.Fprintf(w, `{"access_token":"for-%s","expires_in":"60"}`, r.PostFormValue("scope"))
		}
	}))
	defer server.Close()
	ca := filepath.ToSlash(filepath.Join(t.TempDir(), "ca.pem"))
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	const prefix, accepted = "sasl.oauthbearer.", "Bearer for-kafka\x01pool=p\x01"
	for _, c := range []struct {
		options  string
		settings map[string]string
		want     string
	}{
		{`clientId="app" clientSecret="a+b" scope="kafka" extension_pool="p"`, nil, accepted},
		{"", map[string]string{prefix + "client.id": "app", prefix + "client.secret": "a+b", prefix + "scope": "kafka", prefix + "extensions": "pool=p"}, accepted},
		{"", map[string]string{prefix + "client.credentials.client.id": "app", prefix + "client.credentials.client.secret": "a b", prefix + "header.urlencode": "true"}, "Bearer for-\x01"},
		{`clientId="app" clientSecret="wrong"`, nil, "invalid_client: check"},
		{`clientId="app" clientSecret="a+b"`, map[string]string{tokenURLKey: server.URL + "/moved"}, "status 307"},
	} {
		settings := map[string]string{"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", tokenURLKey: server.URL + "/token",
			"sasl.jaas.config": `OAuthBearerLoginModule required ssl.truststore.type="PEM" ssl.truststore.location="` + ca + `" ` + c.options + ";"}
		maps.Copy(settings, c.settings)
		_, bundle, loadErr := Load(settings)
		auth, err := bundle.Open()
		if err := errors.Join(loadErr, err); err != nil {
			t.Fatal(err)
		}
		_, first, err := auth.SASL.Authenticate(t.Context(), "")
		if got := fmt.Sprintf("%s %v", first, err); !strings.Contains(got, c.want) || strings.Contains(got, "private") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// issuer numbers its tokens, which last 100 s.
type issuer struct {
	issued int
	down   bool
}

func (i *issuer) RoundTrip(*http.Request) (*http.Response, error) {
	if i.down {
		return nil, errors.New("connection refused")
	}
	i.issued++
	w := httptest.NewRecorder()
	fmt.Fprintf(w, `{"access_token":"%d","expires_in":100}`, i.issued)
	return w.Result(), nil
}

func TestTokensAreRenewedBeforeTheyExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider := new(issuer)
		e := &tokenEndpoint{url: httptest.NewRequest(http.MethodPost, "http://localhost/token", nil).URL, client: &http.Client{Transport: provider}}
		for _, step := range []struct {
			seconds int
			down    bool
			want    string
		}{{0, false, "1"}, {49, false, "1"}, {1, false, "2"}, {99, true, "2"}, {1, true, ""}, {0, false, "3"}} {
			time.Sleep(time.Duration(step.seconds) * time.Second)
			provider.down = step.down
			if got, err := e.token(t.Context()); got != step.want || (err != nil) != (got == "") {
				t.Errorf("%+v: got %q, %v", step, got, err)
			}
		}
	})
}

func TestErrorsRepeatNoSecretOfTheTokenURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hangs-up" {
			panic(http.ErrAbortHandler)
		}
		http.Error(w, `{"error":"`+r.URL.Path[1:]+`"}`, http.StatusUnauthorized)
	}))
	defer server.Close()
	for _, path := range []string{"/hangs-up", "/invalid_client", "/other"} {
		address := strings.Replace(server.URL, "//", "//hunter1:hunter2@", 1) + path + "?key=hunter3#hunter4"
		auth, _, err := Load(map[string]string{"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", tokenURLKey: address,
			"sasl.oauthbearer.client.id": "app", "sasl.oauthbearer.client.secret": "hunter5"})
		if err != nil {
			t.Fatal(err)
		}
		_, _, err = auth.SASL.Authenticate(t.Context(), "")
		if text := fmt.Sprint(err); strings.Contains(text, "hunter") || !strings.Contains(text, server.URL+path) {
			t.Error(text)
		}
	}
}
