package oauthbearer

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// provider signs tokens.
type provider struct {
	name string
	key  *ecdsa.PrivateKey
}

func newProvider(t testing.TB, name string) provider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return provider{name, key}
}

func (p provider) sign(t testing.TB, claims map[string]any) string {
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: p.key, KeyID: p.name}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	text, err := jwt.Signed(s).Claims(claims).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// keySet returns the providers' JWKS, plus an unknown and a symmetric key that must be skipped.
func keySet(t testing.TB, all ...provider) []byte {
	set := struct {
		Keys []any `json:"keys"`
	}{[]any{map[string]any{"kty": "LATTICE", "kid": "new"}, map[string]any{"kty": "oct", "kid": "shared", "k": strings.Repeat("c2VjcmV0", 6)}}}
	for _, p := range all {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: p.key.Public(), KeyID: p.name, Use: "sig", Algorithm: "ES256"})
	}
	text, err := json.Marshal(set)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func write(t testing.TB, file string, text []byte) {
	t.Helper()
	// A refresh may be due at the same instant, and must not find half a file.
	if err := os.WriteFile(file+".new", text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		t.Fatal(err)
	}
}

func config(from string) Config {
	return Config{Keys: from, Refresh: time.Hour, Backoff: 100 * time.Millisecond, MaxBackoff: 10 * time.Second, Audiences: []string{"kafka", "logs"}, Issuer: "https://id",
		Skew: 30 * time.Second, ScopeClaim: "scope", SubClaim: "sub"}
}

// A JWT needs a valid signature, audience, issuer and validity period. The subject claim is
// configurable.
func TestJWTValidation(t *testing.T) {
	p := newProvider(t, "one")
	file := filepath.Join(t.TempDir(), "keys.json")
	write(t, file, keySet(t, newProvider(t, "two"), p))
	now := time.Now()
	claims := func(change ...any) map[string]any {
		c := map[string]any{"sub": " ann ", "aud": "kafka", "iss": "https://id", "iat": now.Unix(), "exp": now.Add(time.Minute).Unix(), "mail": "ann@x", "scope": "a b"}
		for i := 0; i < len(change); i += 2 {
			if c[change[i].(string)] = change[i+1]; change[i+1] == nil {
				delete(c, change[i].(string))
			}
		}
		return c
	}
	open := config("file://" + file)
	open.Audiences, open.Issuer, open.SubClaim = nil, "", "mail"
	part := func(c any) string { b, _ := json.Marshal(c); return base64.RawURLEncoding.EncodeToString(b) }
	forged := strings.Split(p.sign(t, claims()), ".")
	forged[1] = part(claims("sub", "root"))
	shared, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: jose.JSONWebKey{Key: []byte(strings.Repeat("secret", 6)), KeyID: "shared"}}, &jose.SignerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	secret, err := jwt.Signed(shared).Claims(claims()).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what, token string
		cfg         Config
		user, fault string
	}{
		{"valid", p.sign(t, claims()), config("file://" + file), "ann", ""},
		{"several audiences", p.sign(t, claims("aud", []string{"x", "logs"})), config("file://" + file), "ann", ""},
		{"expired within the skew", p.sign(t, claims("exp", now.Add(-20*time.Second).Unix())), config("file://" + file), "ann", ""},
		{"issued later than now", p.sign(t, claims("iat", now.Add(time.Hour).Unix())), config("file://" + file), "ann", ""},
		{"with several scopes", p.sign(t, claims("scope", []string{"a", "b"})), config("file://" + file), "ann", ""},
		{"without a scope", p.sign(t, claims("scope", nil)), config("file://" + file), "ann", ""},
		{"no expected audience or issuer", p.sign(t, claims("aud", nil, "iss", nil)), open, "ann@x", ""},
		{"Unicode spaces are not trimmed", p.sign(t, claims("sub", "\u2003ann\u00a0")), config("file://" + file), "\u2003ann\u00a0", ""},
		{"wrong audience", p.sign(t, claims("aud", "mail")), config("file://" + file), "", "aud"},
		{"no audience", p.sign(t, claims("aud", nil)), config("file://" + file), "", "aud"},
		{"wrong issuer", p.sign(t, claims("iss", "https://id/")), config("file://" + file), "", "iss"},
		{"expired", p.sign(t, claims("exp", now.Add(-40*time.Second).Unix())), config("file://" + file), "", "expired"},
		{"nbf in the future", p.sign(t, claims("nbf", now.Add(40*time.Second).Unix())), config("file://" + file), "", "not valid yet"},
		{"no exp", p.sign(t, claims("exp", nil)), config("file://" + file), "", "iat and exp"},
		{"no iat", p.sign(t, claims("iat", nil)), config("file://" + file), "", "iat and exp"},
		{"blank subject", p.sign(t, claims("sub", " ")), config("file://" + file), "", "missing or empty"},
		{"numeric subject", p.sign(t, claims("sub", 7)), config("file://" + file), "", "number"},
		{"with a scope twice", p.sign(t, claims("scope", []string{"a", "a"})), config("file://" + file), "", "scope"},
		{"with a blank scope", p.sign(t, claims("scope", " ")), config("file://" + file), "", "scope"},
		{"wrong key with a known key ID", newProvider(t, "one").sign(t, claims()), config("file://" + file), "", "crypto"},
		{"changed", strings.Join(forged, "."), config("file://" + file), "", "crypto"},
		{"unsigned", part(map[string]any{"alg": "none"}) + "." + part(claims()) + ".", config("file://" + file), "", "not a signed JWT"},
		{"signed with a shared secret", secret, config("file://" + file), "", "not a signed JWT"},
		{"nothing", "", config("file://" + file), "", "not a signed JWT"},
	} {
		v, err := New(c.cfg, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		user, until, err := v.Judge(t.Context(), c.token, now)
		switch {
		case c.fault == "" && (err != nil || user != c.user || until.Sub(now).Abs() > time.Minute):
			t.Errorf("%s: %q until %v, %v", c.what, user, until, err)
		case c.fault != "" && (err == nil || user != "" || !strings.Contains(err.Error(), c.fault)):
			t.Errorf("%s: %q, %v; want %q", c.what, user, err, c.fault)
		case err != nil && c.token != "" && strings.Contains(err.Error(), c.token[:20]):
			t.Errorf("%s: the error leaks the token: %v", c.what, err)
		}
	}
}

// The JWKS is reloaded periodically and, with a rate limit, on an unknown key ID. A failed reload
// keeps the previous keys.
func TestNewKeysAreRead(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(dir, "keys.json")
		one, two, three := newProvider(t, "one"), newProvider(t, "two"), newProvider(t, "three")
		write(t, file, keySet(t, one))
		v, err := New(config("file://"+file), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go v.Run(ctx)
		good := func(p provider) bool {
			now := time.Now()
			_, _, err := v.Judge(ctx, p.sign(t, map[string]any{"sub": "ann", "aud": "kafka", "iss": "https://id", "iat": now.Unix(), "exp": now.Add(time.Minute).Unix()}), now)
			return err == nil
		}
		time.Sleep(2 * minRefreshInterval)
		write(t, file, keySet(t, one, two))
		if !good(one) || !good(two) {
			t.Error("a new key is not found")
		}
		write(t, file, keySet(t, three))
		if good(three) {
			t.Error("reloads are not rate-limited")
		}
		time.Sleep(minRefreshInterval)
		if !good(three) || good(one) {
			t.Error("keys are not replaced")
		}
		write(t, file, []byte("{}"))
		time.Sleep(2 * time.Hour)
		if !good(three) {
			t.Error("an empty JWKS discarded the previous keys")
		}
		write(t, file, keySet(t, one))
		time.Sleep(10 * time.Second)
		if !good(one) {
			t.Error("a failed reload was not retried within the backoff")
		}
	})
}

// A Verifier starts while the JWKS endpoint is down, and loads the keys once it is up.
func TestKeysFromAURL(t *testing.T) {
	p := newProvider(t, "one")
	var up atomic.Bool
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !up.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write(keySet(t, p))
	}))
	defer srv.Close()
	v, err := New(config(srv.URL), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); v.Run(ctx) }()
	defer func() { cancel(); <-done }()
	now := time.Now()
	token := p.sign(t, map[string]any{"sub": "ann", "aud": "kafka", "iss": "https://id", "iat": now.Unix(), "exp": now.Add(time.Hour).Unix()})
	if _, _, err := v.Judge(ctx, token, now); !errors.Is(err, ErrNoKeys) {
		t.Errorf("before the keys were ever read: %v", err)
	}
	up.Store(true)
	for ctx.Err() == nil {
		if _, _, err = v.Judge(ctx, token, now); err == nil {
			return
		}
	}
	t.Error(err)
}

// An invalid or missing JWKS file fails startup.
func TestInvalidJWKSFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	for _, text := range []string{"", "[]", `{"keys":[]}`, string(keySet(t))} {
		write(t, file, []byte(text))
		if _, err := New(config("file://"+file), slog.New(slog.DiscardHandler)); err == nil {
			t.Errorf("JWKS %q was accepted", text)
		}
	}
	if _, err := New(config("file:///nowhere"), slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a missing file was accepted")
	}
}

func TestPaddedBase64InJWKS(t *testing.T) {
	p, file, now := newProvider(t, "one"), filepath.Join(t.TempDir(), "keys.json"), time.Now()
	point, err := p.key.PublicKey.Bytes()
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.StdEncoding.EncodeToString
	write(t, file, []byte(`{"keys":[{"kty":"EC","crv":"P-256","kid":"one","x":"`+encode(point[1:33])+`","y":"`+encode(point[33:])+`"}]}`))
	v, err := New(config("file://"+file), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	token := p.sign(t, map[string]any{"sub": "ann", "aud": "kafka", "iss": "https://id", "iat": now.Unix(), "exp": now.Unix() + 60})
	if user, _, err := v.Judge(t.Context(), token, now); user != "ann" {
		t.Errorf("%q, %v", user, err)
	}
}
