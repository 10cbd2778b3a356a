package oauthbearer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// algorithms prove who signed. Neither "none" nor those with a shared secret are among them.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// ErrNoKeys says that nobody can be judged yet, since the keys could never be read. Clients are not to hear that their tokens are no good.
var ErrNoKeys = errors.New("the OAUTHBEARER JWKS has not been fetched yet")

// Judge returns whom a token names, and until when it is good. An error says what is wrong with it, and nothing of what it is.
func (v *Verifier) Judge(ctx context.Context, text string, now time.Time) (user string, until time.Time, err error) {
	token, err := jwt.ParseSigned(text, algorithms)
	if err != nil {
		return "", until, fmt.Errorf("the token is not a signed JWT: %w", err)
	}
	by := token.Headers[0]
	var claims jwt.Claims
	named := map[string]any{}
	err = fmt.Errorf("signing key %.100q is unknown", by.KeyID)
	keys := v.find(ctx, by)
	if !v.known.Load().read {
		return "", until, ErrNoKeys
	}
	for _, k := range keys {
		if err = token.Claims(k.Key, &claims, &named); err == nil {
			break
		}
	}
	switch {
	case err != nil:
		return "", until, err
	case claims.Expiry == nil || claims.IssuedAt == nil:
		return "", until, errors.New("the token must have the iat and exp claims")
	}
	claims.IssuedAt = nil // may be later than now, as in Kafka: nbf is for that
	if err := claims.ValidateWithLeeway(jwt.Expected{Issuer: v.cfg.Issuer, AnyAudience: v.cfg.Audiences, Time: now}, v.cfg.Skew); err != nil {
		return "", until, err
	}
	if err := checkScope(named[v.cfg.ScopeClaim]); err != nil {
		return "", until, fmt.Errorf("claim %s: %w", v.cfg.ScopeClaim, err)
	}
	user, _ = named[v.cfg.SubClaim].(string)
	// As String.trim of Java. Unicode has more spaces, and who put one beside his name would become another.
	if user = strings.TrimFunc(user, func(r rune) bool { return r <= ' ' }); user == "" {
		return "", until, fmt.Errorf("claim %s is missing or empty", v.cfg.SubClaim)
	}
	return user, claims.Expiry.Time(), nil
}

// checkScope wants of a scope what Kafka does: one text, or several, none of them blank or there twice.
func checkScope(claim any) error {
	all, several := claim.([]any)
	if !several {
		if _, one := claim.(string); !one {
			return nil
		}
		all = []any{claim}
	}
	seen := map[string]bool{}
	for _, item := range all {
		text, ok := item.(string)
		if text = strings.TrimSpace(text); !ok || text == "" || seen[text] {
			return errors.New("values must be distinct, non-blank strings")
		}
		seen[text] = true
	}
	return nil
}
