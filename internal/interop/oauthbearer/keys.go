// Package oauthbearer validates the JWTs of SASL/OAUTHBEARER (KIP-768).
//
// A Verifier loads the identity provider's public keys (JWKS) from a file or URL. Run refreshes
// them periodically and on an unknown key ID, and keeps the previous keys on failure. Keys are
// swapped atomically, so any goroutine may call Judge.
package oauthbearer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/barnabas-mq/barnabas/internal/base/redact"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// Config is sasl.oauthbearer.* of one listener.
type Config struct {
	Keys                         string         // jwks.endpoint.url: a file: or a URL
	Trust                        tlsfiles.Store // CAs for the endpoint; empty means the system's
	Refresh, Backoff, MaxBackoff time.Duration  // jwks.endpoint.*: refresh interval and retry backoff
	Audiences                    []string       // expected.audience; one must match, unless nil
	Issuer                       string         // expected.issuer; empty accepts any
	Skew                         time.Duration  // clock.skew.seconds
	ScopeClaim, SubClaim         string         // scope.claim.name, sub.claim.name
}

const (
	// minRefreshInterval rate-limits client-triggered refreshes, since anyone can send an unknown key
	// ID.
	minRefreshInterval = 10 * time.Second
	// refreshWait is how long a token with an unknown key waits for a refresh.
	refreshWait = 3 * time.Second

	readTimeout  = 10 * time.Second
	maxJWKSBytes = 1 << 20
)

// Verifier has the keys of one listener. Run keeps them up to date; any goroutine may call Judge.
type Verifier struct {
	cfg   Config
	log   *slog.Logger
	http  *http.Client
	known atomic.Pointer[keySnapshot]
	asked chan struct{} // requests a refresh for an unknown key

	skipped map[skippedKey]bool // by the latest read; only New and then Run use it
}

// skippedKey is a key of the JWKS that is not loaded.
type skippedKey struct{ id, reason string }

// keySnapshot holds the keys after one refresh attempt.
type keySnapshot struct {
	keys []jose.JSONWebKey
	next chan struct{} // closed after the next attempt
	read bool          // some attempt has succeeded
}

// New returns a Verifier. A local JWKS file is read immediately, so that an invalid one fails
// startup.
func New(cfg Config, log *slog.Logger) (*Verifier, error) {
	secure, err := tlsfiles.Client(tlsfiles.Config{TrustStore: cfg.Trust}, false)
	if err != nil {
		return nil, err
	}
	v := &Verifier{
		cfg: cfg, log: log, asked: make(chan struct{}, 1),
		http: &http.Client{
			Timeout:   readTimeout,
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure, DisableKeepAlives: true},
		},
	}
	first := &keySnapshot{next: make(chan struct{})}
	if _, local := fileOf(cfg.Keys); local {
		if first.keys, err = v.read(context.Background()); err != nil {
			return nil, err
		}
		first.read = true
	}
	v.known.Store(first)
	return v, nil
}

// Run refreshes the keys until ctx ends. The previous keys stay valid while refreshes fail.
func (v *Verifier) Run(ctx context.Context) {
	backoff := time.Duration(0)
	for ctx.Err() == nil {
		keys, err := v.read(ctx)
		old, wait := v.known.Load(), v.cfg.Refresh
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			if backoff == 0 {
				v.log.Error("cannot fetch the OAUTHBEARER JWKS; keeping the previous keys and retrying",
					"from", redact.URL(v.cfg.Keys), "error", err)
			}
			backoff = min(max(2*backoff, v.cfg.Backoff, time.Millisecond), max(v.cfg.MaxBackoff, v.cfg.Backoff, time.Millisecond))
			keys, wait = old.keys, backoff
		case backoff > 0:
			v.log.Info("the OAUTHBEARER JWKS is available again", "from", redact.URL(v.cfg.Keys))
			backoff = 0
		}
		v.known.Store(&keySnapshot{keys, make(chan struct{}), err == nil || old.read})
		close(old.next)
		v.awaitRefresh(ctx, wait)
	}
}

// awaitRefresh sleeps for wait. After minRefreshInterval, a client's refresh request ends it early.
func (v *Verifier) awaitRefresh(ctx context.Context, wait time.Duration) {
	due, heard := time.After(wait), time.After(minRefreshInterval)
	var asked chan struct{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-due:
			return
		case <-heard:
			asked = v.asked
		case <-asked:
			return
		}
	}
}

// find returns the keys that match a token's header. If none does, it requests a refresh and waits
// up to refreshWait.
func (v *Verifier) find(ctx context.Context, by jose.Header) (out []jose.JSONWebKey) {
	late := time.After(refreshWait)
	for {
		known := v.known.Load()
		for _, k := range known.keys {
			if (by.KeyID == "" || k.KeyID == by.KeyID) && (k.Algorithm == "" || k.Algorithm == by.Algorithm) {
				out = append(out, k)
			}
		}
		if out != nil {
			return out
		}
		select {
		case v.asked <- struct{}{}:
		default:
		}
		select {
		case <-known.next:
		case <-late:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// read loads the signing keys of the JWKS. It logs each other key, unless the previous read skipped it too.
func (v *Verifier) read(ctx context.Context) (out []jose.JSONWebKey, err error) {
	text, err := v.fetch(ctx)
	if err != nil {
		return nil, err
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("%s is not a JSON Web Key Set: %w", redact.URL(v.cfg.Keys), err)
	}
	skipped := map[skippedKey]bool{}
	for _, raw := range set.Keys {
		key, err := parseKey(raw)
		if err == nil {
			out = append(out, key)
			continue
		}
		entry := skippedKey{key.KeyID, err.Error()}
		skipped[entry] = true
		if !v.skipped[entry] {
			v.logSkipped(key.KeyID, err)
		}
	}
	v.skipped = skipped
	if out == nil {
		return nil, fmt.Errorf("%s has no public key for signatures", redact.URL(v.cfg.Keys))
	}
	return out, nil
}

func (v *Verifier) logSkipped(keyID string, reason error) {
	level := slog.LevelWarn
	if errors.Is(reason, errEncryptionKey) {
		level = slog.LevelInfo
	}
	v.log.Log(context.Background(), level, "a key of the OAUTHBEARER JWKS is not loaded, so tokens signed with it are rejected",
		"from", redact.URL(v.cfg.Keys), "kid", keyID, "reason", reason)
}

func (v *Verifier) fetch(ctx context.Context) ([]byte, error) {
	if name, ok := fileOf(v.cfg.Keys); ok {
		text, err := textfile.Read(name)
		return []byte(text), err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, v.cfg.Keys, nil)
	if err != nil {
		return nil, redact.Error(err)
	}
	resp, err := v.http.Do(req)
	if err != nil {
		return nil, redact.Error(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}
	return io.ReadAll(io.LimitReader(resp.Body, maxJWKSBytes))
}

// fileOf is the path of a file: URL.
func fileOf(from string) (string, bool) {
	u, err := url.Parse(from)
	if err != nil || u.Scheme != "file" {
		return "", false
	}
	return u.Path, true
}
