// Package digestmd5 implements the server side of SASL DIGEST-MD5 (RFC 2831), the only password
// mechanism of ZooKeeper clients. It is weak against eavesdropping, so use it over TLS. The package
// is pure and stateless: the caller generates and keeps the nonce.
package digestmd5

import (
	"crypto/md5"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Service and Realm are what ZooKeeper's clients and servers use.
const (
	Service = "zookeeper/zk-sasl-md5"
	Realm   = "zk-sasl-md5"
)

// Challenge returns the server's first message. A nonce must not be reused.
func Challenge(nonce string) []byte {
	return []byte(`realm="` + Realm + `",nonce="` + nonce + `",charset=utf-8,algorithm=md5-sess`)
}

// ErrPassword means that the user is unknown or the password is wrong.
var ErrPassword = errors.New("invalid user name or password")

// Verify checks a client's response to a challenge. proof is the server's final message (rspauth),
// which shows that it knows the password too.
func Verify(response []byte, nonce string, password func(user string) (string, bool)) (user string, proof []byte, err error) {
	r, err := parse(string(response))
	if err != nil {
		return "", nil, err
	}
	user = r["username"]
	for _, want := range []struct{ name, value string }{
		{"nonce", nonce},
		{"nc", "00000001"},
		{"digest-uri", Service},
		{"realm", Realm},
	} {
		if r[want.name] != want.value {
			return user, nil, fmt.Errorf("%s is %.100q, not %q", want.name, r[want.name], want.value)
		}
	}
	if qop, given := r["qop"]; given && qop != "auth" {
		return user, nil, fmt.Errorf("unsupported qop %.100q", qop)
	}
	if as, given := r["authzid"]; given && as != user {
		return user, nil, fmt.Errorf("%.100q is not authorized to act as %.100q", user, as)
	}
	secret, known := password(user)
	sum := func(a2 string) string {
		a1 := md5.Sum([]byte(latin1(user) + ":" + latin1(Realm) + ":" + latin1(secret)))
		session := string(a1[:]) + ":" + nonce + ":" + r["cnonce"]
		if as, given := r["authzid"]; given {
			session += ":" + as
		}
		return hash(hash(session) + ":" + nonce + ":" + r["nc"] + ":" + r["cnonce"] + ":auth:" + hash(a2+":"+Service))
	}
	if equal := subtle.ConstantTimeCompare([]byte(sum("AUTHENTICATE")), []byte(r["response"])); equal != 1 || !known {
		return user, nil, ErrPassword
	}
	return user, []byte("rspauth=" + sum("")), nil
}

func hash(s string) string {
	sum := md5.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}

// latin1 encodes s in ISO 8859-1, or returns it unchanged if that is impossible.
func latin1(s string) string {
	b := make([]byte, 0, len(s))
	for _, r := range s {
		if r > 0xff {
			return s
		}
		b = append(b, byte(r))
	}
	return string(b)
}

// parse splits a list of name=value directives with optionally quoted values. Errors never quote
// the input, because a client that uses another mechanism may have sent its password.
func parse(s string) (map[string]string, error) {
	if !utf8.ValidString(s) {
		return nil, errors.New("the response is not valid UTF-8")
	}
	out := map[string]string{}
	for s = strings.TrimLeft(s, " ,"); s != ""; s = strings.TrimLeft(s, " ,") {
		name, rest, ok := strings.Cut(s, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		if _, twice := out[name]; !ok || twice {
			return nil, errors.New("malformed DIGEST-MD5 response: a directive is repeated or has no value")
		}
		var value string
		if value, s, ok = cutValue(strings.TrimLeft(rest, " ")); !ok {
			return nil, errors.New("malformed DIGEST-MD5 response: unterminated value")
		}
		out[name] = value
	}
	return out, nil
}

func cutValue(s string) (value, rest string, ok bool) {
	if !strings.HasPrefix(s, `"`) {
		end := strings.IndexByte(s, ',')
		if end < 0 {
			end = len(s)
		}
		return strings.TrimRight(s[:end], " "), s[end:], true
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '"':
			return b.String(), s[i+1:], true
		case '\\':
			if i++; i == len(s) {
				return "", "", false
			}
		}
		b.WriteByte(s[i])
	}
	return "", "", false
}
