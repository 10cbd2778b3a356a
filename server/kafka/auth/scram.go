package auth

import (
	"bytes"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha3"
	"crypto/subtle"
	"encoding/base32"
	"encoding/base64"
	"fmt"
	"hash"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
)

// Credentials are a user's stored SCRAM keys (RFC 5802).
type Credentials struct {
	salt, storedKey, serverKey []byte
	Iterations                 int
}

// scramLogin is the server side of one SCRAM exchange. No library is used, because librdkafka 2.0
// repeats its client nonce, which Kafka accepts and libraries reject.
type scramLogin struct {
	tokenKey string // see kafka.Delegation
	date     *date.Clock
	secret   func() []byte // see kafka.Config

	// begin sets the remaining fields.
	hash           func() hash.Hash
	who            identity
	unknownUser    bool                   // Credentials are decoys
	stillValid     func(*state.View) bool // rechecks the password or token, after the exchange has succeeded
	channelBinding string                 // expected in the client-final message
	firstMessages  string                 // client-first-bare and server-first parts of the AuthMessage
	nonce          string                 // the client's nonce, followed by the server's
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

// loadUser sets the identity and credentials of a user. An unknown user gets decoy credentials.
func (l *scramLogin) loadUser(v *state.View, mechanism, name string) {
	decoy := decoyCredentials(v, l.secret(), mechanism, name) // always computed, so timing does not reveal users
	stored, err := Lookup(v, name, mechanism)
	if err == nil {
		l.who = identity{User: name}
		l.Credentials = stored
	} else {
		l.unknownUser = true
		l.Credentials = decoy
	}
	l.stillValid = func(v *state.View) bool {
		current, err := Lookup(v, name, mechanism)
		return err == nil && hmac.Equal(current.storedKey, l.storedKey)
	}
}

// loadToken sets the identity and credentials of a delegation token. The client authenticates as
// the token's owner, and its password is the token's HMAC.
func (l *scramLogin) loadToken(v *state.View, tokenID string) error {
	token, exists := delegation.Find(v, tokenID)
	owner, ownerIsUser := strings.CutPrefix(token.Owner, "User:")
	tokensEnabled := l.tokenKey != ""
	if !tokensEnabled || !exists || !ownerIsUser || token.Expired(l.date.Now().UnixMilli()) {
		return ErrCredentials
	}
	password := base64.StdEncoding.EncodeToString(delegation.Proof(l.tokenKey, token.ID))
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(l.hash, password, salt, tokenIterations, l.hash().Size())
	if err != nil {
		return err
	}
	l.who = identity{User: owner, until: time.UnixMilli(token.Expires), ByToken: true}
	l.Credentials = NewCredentials(l.hash, salted, salt, tokenIterations)
	l.stillValid = func(v *state.View) bool {
		current, exists := delegation.Find(v, tokenID)
		return exists && !current.Expired(l.date.Now().UnixMilli())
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
		c, parsed := readVerifier(text)
		found := parsed && len(c.salt) > 0
		if found {
			like = c
		}
		return !found
	})
	const least = 17 // bytes for the 130 bits of a textual salt
	salt := sha3.SumSHAKE256(fmt.Appendf(nil, "%x %s %s", secret, mechanism, name), max(len(like.salt), least))
	saltConsistsOf := func(alphabet string) bool { return len(bytes.Trim(like.salt, alphabet)) == 0 }
	switch {
	case len(like.salt) == 26 && saltConsistsOf("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"): // barnabas: rand.Text
		salt = []byte(base32.StdEncoding.EncodeToString(salt)[:26])
	case len(like.salt) <= 26 && saltConsistsOf("0123456789abcdefghijklmnopqrstuvwxyz"): // Java: a base-36 number
		salt[0] &= 3 // Java's salts have 130 bits
		salt = new(big.Int).SetBytes(salt[:least]).Append(nil, 36)
	default:
		salt = salt[:len(like.salt)]
	}
	return Credentials{salt: salt, Iterations: like.Iterations}
}

// saslName unescapes commas and equals signs in a user name.
var saslName = strings.NewReplacer("=2C", ",", "=3D", "=")

// clientFirst is the client's first message: `n,[a=user],n=user,r=nonce[,extensions]`.
type clientFirst struct {
	header  string // the GS2 header: the first two fields and their commas
	bare    string // the rest
	name    string // of a user, or the ID of a delegation token
	nonce   string
	byToken bool
}

func parseClientFirst(message string) (clientFirst, bool) {
	parts := strings.SplitN(message, ",", 3)
	if len(parts) < 3 {
		return clientFirst{}, false
	}
	bindingFlag, authzid, bare := parts[0], parts[1], parts[2]
	nameField, rest, _ := strings.Cut(bare, ",")
	nonceField, extensions, _ := strings.Cut(rest, ",")
	name, hasName := strings.CutPrefix(nameField, "n=")
	nonce, hasNonce := strings.CutPrefix(nonceField, "r=")
	switch {
	case bindingFlag != "n" && bindingFlag != "y": // channel binding is not supported
		return clientFirst{}, false
	case !hasName || !hasNonce || nonce == "":
		return clientFirst{}, false
	case authzid != "" && authzid != "a="+name: // nobody may act as another user
		return clientFirst{}, false
	}
	return clientFirst{
		header:  bindingFlag + "," + authzid + ",",
		bare:    bare,
		name:    saslName.Replace(name),
		nonce:   nonce,
		byToken: slices.Contains(strings.Split(strings.ToLower(extensions), ","), "tokenauth=true"),
	}, true
}

// begin processes the client-first message and returns the server-first message.
func (l *scramLogin) begin(v *state.View, mechanism, clientMessage string) ([]byte, error) {
	first, ok := parseClientFirst(clientMessage)
	if !ok {
		return nil, ErrCredentials
	}
	for _, m := range SCRAMs {
		if m.Name == mechanism {
			l.hash = m.Hash
		}
	}
	if !first.byToken {
		l.loadUser(v, mechanism, first.name)
	} else if err := l.loadToken(v, first.name); err != nil {
		return nil, ErrCredentials // the error of a wrong password, but one step earlier: tokens get no decoy
	}
	l.channelBinding = base64.StdEncoding.EncodeToString([]byte(first.header))
	l.nonce = first.nonce + rand.Text()
	serverFirst := fmt.Sprintf("r=%s,s=%s,i=%d", l.nonce, base64.StdEncoding.EncodeToString(l.salt), l.Iterations)
	l.firstMessages = first.bare + "," + serverFirst
	return []byte(serverFirst), nil
}

// end verifies the client-final message, `c=binding,r=nonce,p=proof`, and returns the server-final
// message.
func (l *scramLogin) end(clientMessage string) ([]byte, error) {
	withoutProof, encodedProof, _ := strings.Cut(clientMessage, ",p=")
	bindingField, rest, _ := strings.Cut(withoutProof, ",")
	nonceField, _, _ := strings.Cut(rest, ",")
	proof, err := base64.StdEncoding.DecodeString(encodedProof)
	switch {
	case l.hash == nil: // begin failed
		return nil, ErrCredentials
	case bindingField != "c="+l.channelBinding:
		return nil, ErrCredentials
	case !strings.HasPrefix(nonceField, "r=") || !strings.HasSuffix(nonceField, l.nonce): // a suffix, for librdkafka
		return nil, ErrCredentials
	case err != nil || len(proof) != l.hash().Size():
		return nil, ErrCredentials
	}
	sign := func(key []byte) []byte {
		mac := hmac.New(l.hash, key)
		mac.Write([]byte(l.firstMessages + "," + withoutProof)) // the AuthMessage
		return mac.Sum(nil)
	}
	// ClientProof is ClientKey XOR ClientSignature, and StoredKey is the hash of ClientKey.
	clientKey := make([]byte, len(proof))
	subtle.XORBytes(clientKey, proof, sign(l.storedKey))
	digest := l.hash()
	digest.Write(clientKey)
	if !hmac.Equal(digest.Sum(nil), l.storedKey) {
		return nil, ErrCredentials
	}
	return []byte("v=" + base64.StdEncoding.EncodeToString(sign(l.serverKey))), nil
}
