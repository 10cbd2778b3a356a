package clientauth

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/redact"
)

const (
	// TokenTimeout limits a request to a token endpoint.
	TokenTimeout     = 10 * time.Second
	maxTokenResponse = 1 << 20
	// maxTokenReuse bounds how long a revoked token keeps a client from authenticating.
	maxTokenReuse = 5 * time.Minute
	// tokenRetry is the pause after a failed request while the previous token is still valid.
	tokenRetry = 30 * time.Second
)

// oauthErrors are the error codes of RFC 6749, section 5.2. Nothing else in a response body is
// reported, because the author of a mirror's URL may not be allowed to read what a node can reach.
var oauthErrors = []string{"invalid_request", "invalid_client", "invalid_grant", "unauthorized_client", "unsupported_grant_type", "invalid_scope"}

// tokenEndpoint requests tokens with the client credentials grant, as Kafka's clients do (KIP-768).
// It is safe for concurrent use.
type tokenEndpoint struct {
	url                     *url.URL
	clientID, secret, scope string
	client                  *http.Client

	mu                 sync.Mutex // held during a request, so that connections share its result
	current            string
	renewAt, expiresAt time.Time
}

func (l loader) tokenEndpoint() (*tokenEndpoint, error) {
	address, err := url.Parse(l.Settings[tokenURLKey])
	if err != nil || address.Host == "" || address.Scheme != "https" && address.Scheme != "http" {
		return nil, errors.New(tokenURLKey + " must be the https:// URL of a token endpoint, or the file:/// URL of a token")
	}
	options := l.jaasOptions()
	setting := func(name string) string { return l.Settings["sasl.oauthbearer."+name] }
	e := &tokenEndpoint{
		url:      address,
		clientID: cmp.Or(setting("client.credentials.client.id"), setting("client.id"), options["clientId"]),
		secret:   cmp.Or(setting("client.credentials.client.secret"), setting("client.secret"), options["clientSecret"]),
		scope:    cmp.Or(setting("scope"), options["scope"]),
	}
	// As in Kafka, the endpoint's TLS settings are options of the login module.
	config, err := loader{Bundle{Settings: options, Files: l.Files}, l.local}.tls(tokenEndpointPeer)
	if err != nil {
		return nil, fmt.Errorf("sasl.jaas.config: %w", err)
	}
	if e.clientID == "" || e.secret == "" {
		return nil, errors.New(`a token endpoint needs clientId="..." and clientSecret="..." in sasl.jaas.config, or sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret`)
	}
	if strings.EqualFold(setting("header.urlencode"), "true") {
		e.clientID, e.secret = url.QueryEscape(e.clientID), url.QueryEscape(e.secret)
	}
	e.client = &http.Client{
		Timeout:       TokenTimeout,
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return e, nil
}

// token renews a token after half its lifetime. While the endpoint fails, it is used to the end.
func (e *tokenEndpoint) token(ctx context.Context) (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if now.Before(e.renewAt) && now.Before(e.expiresAt) {
		return e.current, nil
	}
	switch token, lifetime, err := e.request(ctx); {
	case err == nil:
		e.current, e.renewAt, e.expiresAt = token, now.Add(min(lifetime/2, maxTokenReuse)), now.Add(lifetime)
	case time.Now().Before(e.expiresAt):
		e.renewAt = time.Now().Add(tokenRetry)
	default:
		return "", err
	}
	return e.current, nil
}

// request returns a new token. Its lifetime is 0 if the endpoint does not state one.
func (e *tokenEndpoint) request(ctx context.Context) (token string, lifetime time.Duration, _ error) {
	form := url.Values{"grant_type": {"client_credentials"}}
	if e.scope != "" {
		form.Set("scope", e.scope)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url.String(), strings.NewReader(form.Encode()))
	if err != nil {
		return "", 0, redact.Error(err)
	}
	req.SetBasicAuth(e.clientID, e.secret)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	resp, err := e.client.Do(req)
	if err != nil {
		return "", 0, redact.Error(err)
	}
	defer resp.Body.Close()
	var body struct {
		AccessToken string      `json:"access_token"`
		ExpiresIn   json.Number `json:"expires_in"` // some providers send a string
		Error       string      `json:"error"`
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, maxTokenResponse)).Decode(&body)
	switch {
	case slices.Contains(oauthErrors, body.Error):
		return "", 0, fmt.Errorf("%s responded with %s: check the client ID, secret and scope", redact.URL(e.url.String()), body.Error)
	case resp.StatusCode != http.StatusOK || err != nil || body.AccessToken == "":
		return "", 0, fmt.Errorf("%s responded with status %d and no token: check %s", redact.URL(e.url.String()), resp.StatusCode, tokenURLKey)
	}
	seconds, _ := body.ExpiresIn.Float64() // 0 if absent
	return body.AccessToken, time.Duration(seconds * float64(time.Second)), nil
}
