package auth_test

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

// The grammar is that of RFC 7628, section 3.1.
func TestBearerMessageSyntax(t *testing.T) {
	for message, want := range map[string]string{
		"n,,\x01auth=Bearer a.1-_\x01\x01":                    "a.1-_",
		"n,a=ann,\x01auth=bearer   t\x01\x01":                 "t",
		"n,,\x01host= ~\t\r\n\x01auth=Bearer t\x01\x01":       "t",
		"n,,\x01auth=Bearer first\x01auth=Bearer two\x01\x01": "first",
		",\x01auth=Bearer t\x01\x01":                          "",
		"n,ann,\x01auth=Bearer t\x01\x01":                     "",
		"n,,auth=Bearer t\x01\x01":                            "",
		"n,,\x01auth=Bearer t":                                "",
		"n,,\x01auth=Basic t\x01\x01":                         "",
		"n,,\x01other=Bearer t\x01\x01":                       "",
		"n,,\x01auth=Bearer t{\x01\x01":                       "",
		"n,,\x01auth=Bearer t\x01=v\x01\x01":                  "",
		"n,,\x01auth=Bearer t\x01key=\x01\x01":                "",
		"n,,\x01auth=Bearer t\x01key1=v\x01\x01":              "",
		"n,,\x01auth=Bearer t\x01key=\x1f\x01\x01":            "",
		"n,,\x01auth=Bearer t\x01key=\x7f\x01\x01":            "",
		"n,,\x01auth=Bearer azAZ\x01\x01":                     "azAZ",
	} {
		if _, token, ok := auth.ParseBearer(message); token != want || ok != (want != "") {
			t.Errorf("%q: %q, %t", message, token, ok)
		}
	}
}

// bearerSession returns a session, and a token of the user "a,b" that it accepts for an hour.
func bearerSession(t *testing.T) (*auth.Session, string) {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public}}})
	must(t, err)
	file := filepath.Join(t.TempDir(), "keys.json")
	must(t, os.WriteFile(file, keys, 0o600))
	s := newSession()
	s.Config.Tokens, err = oauthbearer.New(oauthbearer.Config{Keys: "file://" + file, SubClaim: "sub"}, slog.New(slog.DiscardHandler))
	must(t, err)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	must(t, err)
	now := time.Now().Unix()
	token, err := jwt.Signed(signer).Claims(map[string]any{"sub": "a,b", "iat": now, "exp": now + 3600}).Serialize()
	must(t, err)
	return s, token
}

func bearerMessage(authorizationID, token string) string {
	return "n," + authorizationID + ",\x01auth=Bearer " + token + "\x01\x01"
}

func TestBearerTokenAuthenticatesOnlyItsSubject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, authorizationID := range []string{"", "a=a=2Cb"} {
			s, token := bearerSession(t)
			_, err := authenticate(t, s, bearer, bearerMessage(authorizationID, token))
			if err != nil || s.User != "a,b" || s.Lifetime() != time.Hour {
				t.Errorf("%q: user %q for %v, error %v", authorizationID, s.User, s.Lifetime(), err)
			}
		}
		for _, authorizationID := range []string{"a=root", "malformed"} {
			s, token := bearerSession(t)
			_, err := authenticate(t, s, bearer, bearerMessage(authorizationID, token))
			wantRejected(t, authorizationID, s, err)
		}
	})
}

func TestRejectedBearerTokenEndsTheExchange(t *testing.T) {
	s, token := bearerSession(t)
	challenge, err := authenticate(t, s, bearer, bearerMessage("", "forged"))
	if err != nil || string(challenge) != auth.InvalidToken {
		t.Fatalf("%q, %v", challenge, err)
	}
	must(t, s.Check(kmsg.SASLAuthenticate))
	if s.Check(kmsg.SASLHandshake) == nil {
		t.Error("a new handshake is allowed")
	}
	_, err = s.Step(t.Context(), nil, []byte(bearerMessage("", token)))
	if _, ok := errors.AsType[auth.TokenError](err); !ok || s.User != "" {
		t.Errorf("a valid token in place of the acknowledgement: user %q, error %v", s.User, err)
	}
}

// A client does not retry after the error challenge, so a broker that lacks the keys must not send it.
func TestMissingKeysAreNoInvalidToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, token := bearerSession(t)
		neverFetched, err := oauthbearer.New(oauthbearer.Config{Keys: "http://127.0.0.1/keys"}, slog.New(slog.DiscardHandler))
		must(t, err)
		s.Config.Tokens = neverFetched
		challenge, err := authenticate(t, s, bearer, bearerMessage("", token))
		if challenge != nil || !errors.Is(err, oauthbearer.ErrNoKeys) {
			t.Errorf("%q, %v", challenge, err)
		}
	})
}
