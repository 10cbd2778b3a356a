// Package delegation encodes and looks up delegation tokens (KIP-48).
//
// Each Token is a znode, as in ZooKeeper-based Kafka. Its HMAC is never stored, but derived from
// the token ID and a key in the broker configuration. The package has no mutable state.
package delegation

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const dir = "/delegation_token/tokens"

// Token is the non-secret part of a delegation token. Principals have the form Type:name, and times
// are Unix milliseconds.
type Token struct {
	ID               string
	Owner, Requester string // clients authenticate as Owner
	Renewers         []string
	Issued           int64
	Expires          int64 // extended by renewal
	Ends             int64 // maximum timestamp, which renewal cannot exceed
}

// BelongsTo reports whether principal is the owner or a renewer.
func (t *Token) BelongsTo(principal string) bool {
	return t.Owner == principal || slices.Contains(t.Renewers, principal)
}

// Expired reports whether the token is past its expiry or maximum timestamp.
func (t *Token) Expired(now int64) bool { return t.Expires < now || t.Ends < now }

// Proof returns a token's HMAC, which is the client's secret.
func Proof(key, id string) []byte {
	h := hmac.New(sha512.New, []byte(key))
	h.Write([]byte(id))
	return h.Sum(nil)
}

// Path is the znode of a token.
func Path(id string) string { return dir + "/" + id }

// row is the JSON of a token znode. Kafka 3.3 and later write version 3, and older releases version
// 1.
type row struct {
	Version   int      `json:"version"`
	Owner     string   `json:"owner"`
	Requester string   `json:"tokenRequester,omitempty"`
	Renewers  []string `json:"renewers"`
	Issued    int64    `json:"issueTimestamp"`
	Ends      int64    `json:"maxTimestamp"`
	Expires   int64    `json:"expiryTimestamp"`
	ID        string   `json:"tokenId"`
}

// Encode writes a znode's data.
func (t *Token) Encode() []byte {
	r := row{
		Version:   3,
		Owner:     state.ConfigName(t.Owner),
		Requester: state.ConfigName(t.Requester),
		Renewers:  []string{},
		Issued:    t.Issued,
		Ends:      t.Ends,
		Expires:   t.Expires,
		ID:        t.ID,
	}
	for _, name := range t.Renewers {
		r.Renewers = append(r.Renewers, state.ConfigName(name))
	}
	data, _ := json.Marshal(r) // strings and numbers always encode
	return data
}

// Decode reads a znode's data.
func Decode(data []byte) (t Token, err error) {
	var r row
	if err := json.Unmarshal(data, &r); err != nil {
		return t, err
	}
	r.Requester = cmp.Or(r.Requester, r.Owner)
	names := append([]string{r.Owner, r.Requester}, r.Renewers...)
	for i, name := range names {
		if names[i], err = url.QueryUnescape(name); err != nil || name == "" {
			return t, fmt.Errorf("invalid principal %q", name)
		}
	}
	return Token{
		ID:        r.ID,
		Owner:     names[0],
		Requester: names[1],
		Renewers:  names[2:],
		Issued:    r.Issued,
		Expires:   r.Expires,
		Ends:      r.Ends,
	}, nil
}

// Each calls fn with each token and its znode version, skipping invalid znodes.
func Each(v *state.View, fn func(t Token, version int32)) {
	v.ZnodeChildren(dir, func(name string, z *state.Znode) bool {
		if t, err := Decode(z.Data); err == nil && t.ID == name {
			fn(t, z.Stat.Version)
		}
		return true
	})
}

// Find returns a token by its id.
func Find(v *state.View, id string) (t Token, ok bool) {
	z, ok := v.Znode(Path(id))
	if !ok {
		return t, false
	}
	t, err := Decode(z.Data)
	return t, err == nil && t.ID == id
}
