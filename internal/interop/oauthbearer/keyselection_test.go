package oauthbearer

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func (p provider) validToken(t *testing.T) string {
	now := time.Now().Unix()
	return p.sign(t, map[string]any{"sub": "ann", "aud": "kafka", "iss": "https://id", "iat": now, "exp": now + 3600})
}

func TestTokenNeedsASigningKeyWithItsIDAndAlgorithm(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	synctest.Test(t, func(t *testing.T) {
		p := newProvider(t, "one")
		other := jose.JSONWebKey{Key: newProvider(t, "").key.Public(), KeyID: "other"}
		for _, c := range []struct {
			what, tokenKeyID string
			key              jose.JSONWebKey
			accepted         bool
		}{
			{"a key without an algorithm", "one", jose.JSONWebKey{KeyID: "one"}, true},
			{"a token without a key ID", "", jose.JSONWebKey{KeyID: "one"}, true},
			{"another key ID", "two", jose.JSONWebKey{KeyID: "one"}, false},
			{"another algorithm", "one", jose.JSONWebKey{KeyID: "one", Algorithm: "ES384"}, false},
			{"an encryption key", "one", jose.JSONWebKey{KeyID: "one", Use: "enc"}, false},
		} {
			c.key.Key = p.key.Public()
			text, err := json.Marshal(map[string]any{"keys": []any{"not a key", other, c.key, other}})
			if err != nil {
				t.Fatal(err)
			}
			write(t, file, text)
			v, err := New(config("file://"+file), slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			_, _, err = v.Judge(t.Context(), provider{c.tokenKeyID, p.key}.validToken(t), time.Now())
			if (err == nil) != c.accepted {
				t.Errorf("%s: %v", c.what, err)
			}
		}
	})
}

func TestUnreadableTrustStoreFailsStartup(t *testing.T) {
	cfg := config("https://127.0.0.1/keys")
	cfg.Trust = tlsfiles.Store{Location: filepath.Join(t.TempDir(), "missing.pem")}
	if _, err := New(cfg, slog.New(slog.DiscardHandler)); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

// logSignal cancels a context at the first line that is logged.
type logSignal struct {
	testtool.Log
	logged context.CancelFunc
}

func (l *logSignal) Write(line []byte) (int, error) {
	defer l.logged()
	return l.Log.Write(line)
}

func TestFailedFetchIsLoggedAndLoadsNoKeys(t *testing.T) {
	p := newProvider(t, "one")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/hangs-up":
			panic(http.ErrAbortHandler)
		case "/forbidden":
			w.WriteHeader(http.StatusForbidden)
			_, _ = w.Write(keySet(t, p))
		}
	}))
	defer server.Close()
	for path, want := range map[string]string{
		"/hangs-up": "EOF", "/forbidden": "403", "/empty": "is not a JSON Web Key Set", "/%zz": "cannot fetch",
	} {
		ctx, cancel := context.WithCancel(t.Context())
		log := &logSignal{logged: cancel}
		v, err := New(config(server.URL+path), slog.New(slog.NewTextHandler(log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		v.Run(ctx)
		_, _, err = v.Judge(ctx, p.validToken(t), time.Now())
		if !errors.Is(err, ErrNoKeys) || !strings.Contains(log.String(), want) {
			t.Errorf("%s: %v; log: %s", path, err, log.String())
		}
	}
}

func TestOutageOfTheKeysIsLoggedOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	synctest.Test(t, func(t *testing.T) {
		keys := keySet(t, newProvider(t, "one"))
		write(t, file, keys)
		var log testtool.Log
		v, err := New(config("file://"+file), slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		write(t, file, nil)
		go v.Run(t.Context())
		time.Sleep(time.Minute)
		write(t, file, keys)
		time.Sleep(3 * time.Hour)
		if text := log.String(); strings.Count(text, "cannot fetch") != 1 || strings.Count(text, "available again") != 1 {
			t.Error(text)
		}
	})
}
