package broker

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/broker/oauthbearer"
)

// invalidToken is what a client is told of a token that is no good. It confirms that, and then its login is refused with the same text.
const invalidToken = `{"status":"invalid_token"}`

// tokenRefused is why a token is no good. That is for the log alone.
type tokenRefused struct{ error }

// bearerSays reads `n,a=user,` and pairs such as `auth=Bearer <token>`, with %x01 before and behind each of them (RFC 7628). Strangers may send 64 KB of
// that, for which regular expressions would take ten milliseconds.
func bearerSays(said string) (as, token string, ok bool) {
	said, ended := strings.CutSuffix(said, "\x01\x01")
	said, begun := strings.CutPrefix(said, "n,")
	who, pairs, _ := strings.Cut(said, ",")
	as, named := strings.CutPrefix(who, "a=")
	pairs, paired := strings.CutPrefix(pairs, "\x01")
	if !begun || !ended || !named && who != "" || !paired {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		key, value, _ := strings.Cut(pair, "=")
		if key == "" || value == "" || !consistsOf(key, "") || strings.ContainsFunc(value, func(r rune) bool { return (r < ' ' || r > '~') && !strings.ContainsRune("\t\r\n", r) }) {
			return "", "", false
		}
		scheme, text, _ := strings.Cut(value, " ")
		if text = strings.TrimLeft(text, " "); token == "" && key == "auth" && strings.EqualFold(scheme, "bearer") && consistsOf(text, "0123456789-_.") {
			token = text
		}
	}
	return as, token, token != ""
}

// consistsOf says whether a text has nothing but letters, of those without accents, and some other characters.
func consistsOf(s, others string) bool {
	for i := range len(s) {
		if c := s[i] | 0x20; (c < 'a' || c > 'z') && strings.IndexByte(others, s[i]) < 0 {
			return false
		}
	}
	return true
}

// bearer takes what a client of OAUTHBEARER says.
func (l *login) bearer(ctx context.Context, said string) (answer []byte, who identity, err error) {
	if l.denied != nil { // whatever it says: a connection has one try
		return nil, who, tokenRefused{l.denied}
	}
	as, token, ok := bearerSays(said)
	if !ok {
		return nil, who, errLogin
	}
	if who.user, who.until, l.denied = l.sasl.Tokens.Judge(ctx, token, time.Now()); errors.Is(l.denied, oauthbearer.ErrNoKeys) {
		return nil, identity{}, l.denied
	} else if l.denied != nil {
		return []byte(invalidToken), identity{}, nil
	}
	if as = saslName.Replace(as); as != "" && as != who.user {
		return nil, identity{}, errLogin
	}
	return nil, who, nil
}
