package auth

import (
	"context"
	"errors"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
)

// InvalidToken is the error challenge for a rejected bearer token. After the client acknowledges
// it, authentication fails with the same text.
const InvalidToken = `{"status":"invalid_token"}`

// TokenError is the reason why a bearer token was rejected. It is logged, but never sent to the
// client.
type TokenError struct{ error }

// ParseBearer parses an OAUTHBEARER client response (RFC 7628): `n,a=user,` followed by
// %x01-delimited pairs such as `auth=Bearer <token>`. It avoids regular expressions, which would
// take 10 ms on the 64 KB that an unauthenticated client may send.
func ParseBearer(message string) (authzid, token string, ok bool) {
	message, hasEnd := strings.CutSuffix(message, "\x01\x01")
	message, hasStart := strings.CutPrefix(message, "n,")
	authzidField, pairs, _ := strings.Cut(message, ",")
	authzid, hasAuthzid := strings.CutPrefix(authzidField, "a=")
	pairs, hasPairs := strings.CutPrefix(pairs, "\x01")
	validAuthzid := hasAuthzid || authzidField == ""
	if !hasStart || !validAuthzid || !hasPairs || !hasEnd {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		key, value, _ := strings.Cut(pair, "=")
		validKey := key != "" && ConsistsOf(key, "")
		validValue := value != "" && !strings.ContainsFunc(value, isForbiddenInValue)
		if !validKey || !validValue {
			return "", "", false
		}
		if key == "auth" && token == "" {
			token = bearerToken(value)
		}
	}
	return authzid, token, token != ""
}

func isForbiddenInValue(r rune) bool {
	isPrintable := r >= ' ' && r <= '~'
	return !isPrintable && !strings.ContainsRune("\t\r\n", r)
}

// bearerToken returns the token of `Bearer <token>`, or "" if the value has another form.
func bearerToken(value string) string {
	scheme, token, _ := strings.Cut(value, " ")
	token = strings.TrimLeft(token, " ")
	if !strings.EqualFold(scheme, "bearer") || !ConsistsOf(token, "0123456789-_.") {
		return ""
	}
	return token
}

// ConsistsOf reports whether s contains only ASCII letters and bytes from others.
func ConsistsOf(s, others string) bool {
	for i := range len(s) {
		if c := s[i] | 0x20; (c < 'a' || c > 'z') && strings.IndexByte(others, s[i]) < 0 {
			return false
		}
	}
	return true
}

// bearer processes one OAUTHBEARER client message. An invalid token is not an error yet: it sets Denied and
// returns the error challenge, and the client's next message fails.
func (l *Session) bearer(ctx context.Context, message string) (answer []byte, who identity, err error) {
	if l.Denied != nil { // the error challenge was sent, and the exchange cannot be retried
		return nil, who, TokenError{l.Denied}
	}
	authzid, token, ok := ParseBearer(message)
	if !ok {
		return nil, who, ErrCredentials
	}
	user, expiry, err := l.Config.Tokens.Judge(ctx, token, l.Date.Now())
	l.Denied = err
	switch {
	case errors.Is(err, oauthbearer.ErrNoKeys): // not the token's fault, so there is no error challenge
		return nil, who, err
	case err != nil:
		return []byte(InvalidToken), who, nil
	case authzid != "" && saslName.Replace(authzid) != user:
		return nil, who, ErrCredentials
	}
	return nil, identity{User: user, until: expiry}, nil
}
