package trust

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Errors of tokens.
var (
	ErrToken        = errors.New("the join token is not valid for this cluster")
	ErrTokenExpired = errors.New("the join token has expired: create a new one with `barnabas cluster token` on a cluster member")
)

// tokenEncoding uses only letters and digits, which need no shell quoting.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// A token is `expiry u32 | scope u8 | secret`, where the secret is a MAC of the preceding bytes.
const (
	endSize    = 4
	secretSize = 20

	forNewNodes  byte = 0
	forDirectory byte = 1 // the directory ID is in the MAC's input, but not in the token
)

// Token authorizes a node's first certificate. Requester and issuer both prove knowledge of its
// secret without sending it.
type Token struct {
	Fingerprint  string // of the CA; authenticates the cluster to the joining node
	head, secret []byte
}

// Token issues a token for one data directory, or for any new node if of is "".
func (a *Authority) Token(ends time.Time, of id.DirectoryID) Token {
	whom := forNewNodes
	if of != "" {
		whom = forDirectory
	}
	return a.token(append(binary.BigEndian.AppendUint32(nil, uint32(ends.Unix())), whom), of)
}

func (a *Authority) token(head []byte, of id.DirectoryID) Token {
	t := Token{Fingerprint: Fingerprint(a.Certificate), head: head}
	if !t.Named() {
		of = ""
	}
	key, _ := hkdf.Key(sha256.New, a.key.Seed(), nil, "barnabas join token", sha256.Size) // fails for other lengths only
	t.secret = mac(key, head, []byte(of))
	return t
}

func mac(key []byte, parts ...[]byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(slices.Concat(parts...))
	return h.Sum(nil)[:secretSize]
}

// Named reports whether the token is bound to one data directory.
func (t Token) Named() bool { return t.head[endSize] == forDirectory }

// Expired reports whether the token has expired.
func (t Token) Expired(now time.Time) bool {
	return now.Unix() >= int64(binary.BigEndian.Uint32(t.head))
}

// Text encodes the token for operators.
func (t Token) Text() string {
	return tokenEncoding.EncodeToString(slices.Concat(t.head, t.secret)) + "." + t.Fingerprint
}

// ParseToken reads what Text wrote.
func ParseToken(text string) (Token, error) {
	first, fingerprint, _ := strings.Cut(text, ".")
	head, secret, ok := split(first)
	if b, err := hex.DecodeString(fingerprint); !ok || err != nil || len(b) != sha256.Size {
		return Token{}, fmt.Errorf("a join token has %d characters, a dot and %d more, as `barnabas cluster token` prints them",
			tokenEncoding.EncodedLen(endSize+1+secretSize), 2*sha256.Size)
	}
	return Token{Fingerprint: fingerprint, head: head, secret: secret}, nil
}

// split takes a token or a proof apart.
func split(text string) (head, rest []byte, ok bool) {
	b, err := tokenEncoding.DecodeString(text)
	if err != nil || len(b) != endSize+1+secretSize {
		return nil, nil, false
	}
	return b[:endSize+1], b[endSize+1:], true
}

// Proof authenticates a certificate request. It is bound to the directory and public key, so an
// eavesdropper cannot reuse it for others.
func (t Token) Proof(d id.DirectoryID, key []byte) string {
	return tokenEncoding.EncodeToString(slices.Concat(t.head, t.proof(d, key)))
}

func (t Token) proof(d id.DirectoryID, key []byte) []byte {
	sum := sha256.Sum256(key)
	return mac(t.secret, []byte("question"), sum[:], []byte(d))
}

// Admits verifies a proof, and returns the token from which it was derived.
func (a *Authority) Admits(proof string, d id.DirectoryID, key []byte, now time.Time) (Token, error) {
	head, said, ok := split(proof)
	if !ok {
		return Token{}, ErrToken
	}
	t := a.token(head, d)
	if !hmac.Equal(said, t.proof(d, key)) {
		return Token{}, ErrToken
	}
	if t.Expired(now) {
		return Token{}, ErrTokenExpired
	}
	return t, nil
}

// Seal authenticates a join response with a MAC. The relaying node may have been removed from the
// cluster, and could otherwise add a CA of its own.
func (t Token) Seal(answer []byte) []byte {
	return append(mac(t.secret, []byte("answer"), answer), answer...)
}

// Open verifies and strips the MAC added by Seal.
func (t Token) Open(sealed []byte) ([]byte, error) {
	if len(sealed) < secretSize || !hmac.Equal(sealed, t.Seal(sealed[secretSize:])) {
		return nil, errors.New("the remote node does not recognize the join token: join through another node")
	}
	return sealed[secretSize:], nil
}
