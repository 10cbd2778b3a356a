package auth

import (
	"bytes"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha3"
	"encoding/base32"
	"encoding/base64"
	"fmt"
	"hash"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/broker/delegation"
	"github.com/barnabas-mq/barnabas/internal/clock/date"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Credentials are a user's stored SCRAM keys (RFC 5802).
type Credentials struct {
	salt, storedKey, serverKey []byte
	Iterations                 int
}

// scramLogin is the server side of one SCRAM exchange. No library is used, because librdkafka 2.0
// repeats its client nonce, which Kafka accepts and libraries reject.
type scramLogin struct {
	tokenKey    string // see broker.Delegation
	date        *date.Clock
	secret      func() []byte // see broker.Config
	unknownUser bool          // Credentials are decoys
	hash        func() hash.Hash
	who         identity
	bind        string // channel binding expected in the client-final message
	first       string // client-first-bare and server-first parts of the AuthMessage
	nonce       string
	stillValid  func(*state.View) bool // rechecks the password or token
	Credentials
}

// SCRAM iteration counts. The bounds are Kafka's.
const MinIterations, DefaultIterations, MaxIterations = 4096, 8192, 16384

// tokenIterations is minimal because a delegation token's HMAC is random and needs no key
// stretching.
const tokenIterations = MinIterations

// NewCredentials derives credentials from a salted password.
func NewCredentials(h func() hash.Hash, salted, salt []byte, iterations int) Credentials {
	keyed := func(text string) []byte {
		m := hmac.New(h, salted)
		m.Write([]byte(text))
		return m.Sum(nil)
	}
	stored := h()
	stored.Write(keyed("Client Key"))
	return Credentials{salt: salt, storedKey: stored.Sum(nil), serverKey: keyed("Server Key"), Iterations: iterations}
}

// Matches reports whether the credentials were derived from password.
func (c Credentials) Matches(h func() hash.Hash, password string) bool {
	if c.Iterations > MaxIterations {
		return false
	}
	salted, err := pbkdf2.Key(h, password, c.salt, c.Iterations, h().Size())
	return err == nil && hmac.Equal(NewCredentials(h, salted, c.salt, c.Iterations).storedKey, c.storedKey)
}

// loadCredentials sets the identity and credentials for name. With byToken, name is a delegation
// token ID, and the client authenticates as the token's owner.
func (l *scramLogin) loadCredentials(v *state.View, mechanism, name string, byToken bool) (err error) {
	if !byToken {
		decoy := decoyCredentials(v, l.secret(), mechanism, name) // always computed, so timing does not reveal users
		if l.Credentials, err = Lookup(v, name, mechanism); err == nil {
			l.who = identity{User: name}
		} else {
			l.Credentials, l.unknownUser = decoy, true
		}
		l.stillValid = func(v *state.View) bool {
			now, err := Lookup(v, name, mechanism)
			return err == nil && hmac.Equal(now.storedKey, l.storedKey)
		}
		return nil
	}
	t, ok := delegation.Find(v, name)
	user, named := strings.CutPrefix(t.Owner, "User:")
	if !ok || !named || l.tokenKey == "" || t.Expired(l.date.Now().UnixMilli()) {
		return ErrCredentials
	}
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(l.hash, base64.StdEncoding.EncodeToString(delegation.Proof(l.tokenKey, t.ID)), salt, tokenIterations, l.hash().Size())
	if err != nil {
		return err
	}
	l.who, l.Credentials = identity{User: user, until: time.UnixMilli(t.Expires), ByToken: true}, NewCredentials(l.hash, salted, salt, tokenIterations)
	l.stillValid = func(v *state.View) bool {
		now, ok := delegation.Find(v, name)
		return ok && !now.Expired(l.date.Now().UnixMilli())
	}
	return nil
}

// decoyCredentials returns credentials that no proof matches, so that an unknown user fails at the
// same step as a wrong password. They imitate the first user's salt format and iteration count,
// since one tool usually creates all users.
func decoyCredentials(v *state.View, secret []byte, mechanism, name string) Credentials {
	like := Credentials{salt: []byte(rand.Text()), Iterations: DefaultIterations}
	v.Configs("users", func(row *state.Config) bool {
		text, _ := row.Get(mechanism)
		c, ok := readVerifier(text)
		if ok = ok && len(c.salt) > 0; ok {
			like = c
		}
		return !ok
	})
	const least = 17 // bytes for the 130 bits of a textual salt
	salt := sha3.SumSHAKE256(fmt.Appendf(nil, "%x %s %s", secret, mechanism, name), max(len(like.salt), least))
	of := func(alphabet string) bool { return len(bytes.Trim(like.salt, alphabet)) == 0 }
	switch {
	case len(like.salt) == 26 && of("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"): // barnabas: rand.Text
		salt = []byte(base32.StdEncoding.EncodeToString(salt)[:26])
	case len(like.salt) <= 26 && of("0123456789abcdefghijklmnopqrstuvwxyz"): // Java: a base-36 number
		salt[0] &= 3
		salt = new(big.Int).SetBytes(salt[:least]).Append(nil, 36)
	default:
		salt = salt[:len(like.salt)]
	}
	return Credentials{salt: salt, Iterations: like.Iterations}
}

// saslName unescapes commas and equals signs in a user name.
var saslName = strings.NewReplacer("=2C", ",", "=3D", "=")

// begin parses the client-first message, `n,,n=user,r=nonce[,extensions]`, and returns the
// server-first message.
func (l *scramLogin) begin(v *state.View, mechanism, clientMessage string) ([]byte, error) {
	parts := strings.SplitN(clientMessage, ",", 3)
	if len(parts) < 3 || parts[0] != "n" && parts[0] != "y" {
		return nil, ErrCredentials
	}
	name, rest, _ := strings.Cut(parts[2], ",")
	name, named := strings.CutPrefix(name, "n=")
	theirs, extensions, _ := strings.Cut(rest, ",")
	theirs, nonced := strings.CutPrefix(theirs, "r=")
	if !named || !nonced || theirs == "" || parts[1] != "" && parts[1] != "a="+name {
		return nil, ErrCredentials
	}
	for _, m := range SCRAMs {
		if m.Name == mechanism {
			l.hash = m.Hash
		}
	}
	byToken := slices.Contains(strings.Split(strings.ToLower(extensions), ","), "tokenauth=true")
	if err := l.loadCredentials(v, mechanism, saslName.Replace(name), byToken); err != nil {
		return nil, ErrCredentials // indistinguishable from a wrong password
	}
	l.bind, l.nonce = base64.StdEncoding.EncodeToString([]byte(parts[0]+","+parts[1]+",")), theirs+rand.Text()
	answer := fmt.Sprintf("r=%s,s=%s,i=%d", l.nonce, base64.StdEncoding.EncodeToString(l.salt), l.Iterations)
	l.first = parts[2] + "," + answer
	return []byte(answer), nil
}

// end verifies the client-final message, `c=binding,r=nonce,p=proof`, and returns the server
// signature.
func (l *scramLogin) end(clientMessage string) ([]byte, error) {
	signed, proof, _ := strings.Cut(clientMessage, ",p=")
	bind, rest, _ := strings.Cut(signed, ",")
	nonce, _, _ := strings.Cut(rest, ",")
	key, err := base64.StdEncoding.DecodeString(proof)
	if err != nil || l.hash == nil || bind != "c="+l.bind || !strings.HasPrefix(nonce, "r=") || !strings.HasSuffix(nonce, l.nonce) || len(key) != l.hash().Size() {
		return nil, ErrCredentials
	}
	signature := func(with []byte) []byte {
		h := hmac.New(l.hash, with)
		h.Write([]byte(l.first + "," + signed))
		return h.Sum(nil)
	}
	for i, b := range signature(l.storedKey) {
		key[i] ^= b
	}
	h := l.hash()
	h.Write(key)
	if !hmac.Equal(h.Sum(nil), l.storedKey) {
		return nil, ErrCredentials
	}
	return []byte("v=" + base64.StdEncoding.EncodeToString(signature(l.serverKey))), nil
}
