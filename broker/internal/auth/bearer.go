package auth

import (
	"context"
	"errors"
	"strings"

	"github.com/barnabas-mq/barnabas/broker/oauthbearer"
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
func ParseBearer(message string) (as, token string, ok bool) {
	message, ended := strings.CutSuffix(message, "\x01\x01")
	message, begun := strings.CutPrefix(message, "n,")
	who, pairs, _ := strings.Cut(message, ",")
	as, named := strings.CutPrefix(who, "a=")
	pairs, paired := strings.CutPrefix(pairs, "\x01")
	if !begun || !ended || !named && who != "" || !paired {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		key, value, _ := strings.Cut(pair, "=")
		if key == "" || value == "" || !ConsistsOf(key, "") || strings.ContainsFunc(value, func(r rune) bool { return (r < ' ' || r > '~') && !strings.ContainsRune("\t\r\n", r) }) {
			return "", "", false
		}
		scheme, text, _ := strings.Cut(value, " ")
		if text = strings.TrimLeft(text, " "); token == "" && key == "auth" && strings.EqualFold(scheme, "bearer") && ConsistsOf(text, "0123456789-_.") {
			token = text
		}
	}
	return as, token, token != ""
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

// bearer processes one OAUTHBEARER client message.
func (l *Session) bearer(ctx context.Context, message string) (answer []byte, who identity, err error) {
	if l.Denied != nil { // the error challenge was sent, and the exchange cannot be retried
		return nil, who, TokenError{l.Denied}
	}
	as, token, ok := ParseBearer(message)
	if !ok {
		return nil, who, ErrCredentials
	}
	if who.User, who.until, l.Denied = l.Config.Tokens.Judge(ctx, token, l.Date.Now()); errors.Is(l.Denied, oauthbearer.ErrNoKeys) {
		return nil, identity{}, l.Denied
	} else if l.Denied != nil {
		return []byte(InvalidToken), identity{}, nil
	}
	if as = saslName.Replace(as); as != "" && as != who.User {
		return nil, identity{}, ErrCredentials
	}
	return nil, who, nil
}
