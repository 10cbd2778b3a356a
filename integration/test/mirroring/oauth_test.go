package mirroring

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// oauthSource is a source whose SASL listener takes OAuth tokens.
type oauthSource struct {
	passwordSource
	token atomic.Value // the only valid one
}

// replaceToken restarts the source with a new signing key. As after an expiry, a mirror must then
// connect again and its previous token is rejected.
func (s *oauthSource) replaceToken() string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(s.t, err)
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k"}}})
	must(s.t, err)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "k"}}, nil)
	must(s.t, err)
	token, err := jwt.Signed(signer).Claims(jwt.Claims{Subject: "mirror", Issuer: "test", Audience: jwt.Audience{"kafka"},
		IssuedAt: jwt.NewNumericDate(time.Now()), Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour))}).Serialize()
	must(s.t, err)
	s.token.Store(token)
	n, listeners := s.Nodes[0], "PLAINTEXT://"+s.addr+",SASL_PLAINTEXT://"+s.secure
	n.Stop()
	n.Configure(map[string]string{"listeners": listeners, "advertised.listeners": listeners, "sasl.enabled.mechanisms": "OAUTHBEARER",
		"sasl.oauthbearer.jwks.endpoint.url": "file://" + s.write("keys", string(keys)), "sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "test"})
	n.Start()
	s.AwaitServing()
	return token
}

func (s *oauthSource) config(tokenURL, options string) string {
	return " --from-config " + s.write("client", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url="+tokenURL+
		"\nsasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "+options+";")
}

func TestMirrorRenewsOAuthTokens(t *testing.T) {
	from := &oauthSource{}
	// Nodes reach a token endpoint through the real network. Its listener would stop virtual time,
	// so it is started outside.
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, secret, _ := r.BasicAuth(); secret != "right" {
			http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, `{"access_token":%q,"expires_in":3600}`, from.token.Load())
	}))
	defer provider.Close()
	harness.Run(t, func(t *testing.T) {
		from.passwordSource = *newPasswordSource(t)
		allowed := from.write("allowed", from.replaceToken())
		from.run("topic create orders")
		to := start(t, harness.Options{Properties: map[string]string{"config.providers": "dir", "config.providers.dir.param.allowed.paths": allowed,
			"config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider"}})
		to.run("mirror create m --from " + from.secure + from.config("file://"+allowed, ""))
		from.reaches(to)
		token := from.replaceToken()
		from.write("allowed", token)
		from.reaches(to)

		// A node does not read a file that its configuration does not allow.
		to.run("mirror alter m" + from.config("file://"+from.write("other", token), ""))
		from.write("other", from.replaceToken())
		to.await("mirror describe m", `orders +0 +authentication`)

		to.fails("mirror alter m"+from.config(provider.URL, `clientId="mirror" clientSecret="wrong"`), "invalid_client")
		config := from.config(provider.URL, `clientId="mirror" clientSecret="right"`)
		to.run("mirror alter m" + config)
		from.reaches(to)
		from.replaceToken()
		from.reaches(to)
		to.run("mirror verify m" + config)
	})
}
