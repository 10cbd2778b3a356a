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

// algorithms are the accepted signature algorithms. "none" and the symmetric ones are deliberately
// excluded.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384,
	jose.ES512, jose.EdDSA,
}

// ErrNoKeys means that the JWKS has never been loaded. It must not be reported to clients as an
// invalid token.
var ErrNoKeys = errors.New("the OAUTHBEARER JWKS has not been fetched yet")

// Judge validates a JWT and returns its subject and expiry. Errors never contain the token.
func (v *Verifier) Judge(ctx context.Context, text string, now time.Time) (user string, until time.Time, err error) {
	token, err := jwt.ParseSigned(text, algorithms)
	if err != nil {
		return "", until, fmt.Errorf("the token is not a signed JWT: %w", err)
	}
	by := token.Headers[0]
	var claims jwt.Claims
	named := map[string]any{}
	err = fmt.Errorf("signing key %.100q is unknown, or not meant for %s", by.KeyID, by.Algorithm)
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
	claims.IssuedAt = nil // as in Kafka, iat may be in the future; nbf sets the start of validity
	expected := jwt.Expected{Issuer: v.cfg.Issuer, AnyAudience: v.cfg.Audiences, Time: now}
	if err := claims.ValidateWithLeeway(expected, v.cfg.Skew); err != nil {
		return "", until, err
	}
	if err := checkScope(named[v.cfg.ScopeClaim]); err != nil {
		return "", until, fmt.Errorf("claim %s: %w", v.cfg.ScopeClaim, err)
	}
	user, _ = named[v.cfg.SubClaim].(string)
	// Trim as Java's String.trim does. Trimming Unicode spaces too would allow impersonation with a
	// padded name.
	user = strings.TrimFunc(user, func(r rune) bool { return r <= ' ' })
	if user == "" {
		return "", until, fmt.Errorf("claim %s is missing or empty", v.cfg.SubClaim)
	}
	return user, claims.Expiry.Time(), nil
}

// checkScope applies Kafka's rule: a scope is a string or a list of strings, none blank or
// duplicated.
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
		text = strings.TrimSpace(text)
		if !ok || text == "" || seen[text] {
			return errors.New("values must be distinct, non-blank strings")
		}
		seen[text] = true
	}
	return nil
}
