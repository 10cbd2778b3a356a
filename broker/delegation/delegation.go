// Package delegation has the tokens by which clients log in for somebody who gave them one (KIP-48).
//
// They are znodes, as ZooKeeper's Kafka had them. What proves a token is in none of them: it is computed from the token's id with a key that only the
// configuration of the brokers has.
package delegation

import (
	"crypto/hmac"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const dir = "/delegation_token/tokens"

// Token is what everybody may know of a token. Principals are as access control lists name them; times are in milliseconds since 1970.
type Token struct {
	ID               string
	Owner, Requester string // for whom clients log in with it, and who asked for it
	Renewers         []string
	Issued           int64
	Expires          int64 // unless it is renewed before
	Ends             int64 // whatever is done
}

// BelongsTo says whether somebody owns the token or may renew it.
func (t *Token) BelongsTo(principal string) bool {
	return t.Owner == principal || slices.Contains(t.Renewers, principal)
}

// Expired says that the token lets nobody in any more.
func (t *Token) Expired(now int64) bool { return t.Expires < now || t.Ends < now }

// Proof is what a client must know of the token.
func Proof(key, id string) []byte {
	h := hmac.New(sha512.New, []byte(key))
	h.Write([]byte(id))
	return h.Sum(nil)
}

// Path is the znode of a token.
func Path(id string) string { return dir + "/" + id }

// row is a znode's data: version 3 is what Kafka 3.3 and later write, 1 what others did.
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
	r := row{Version: 3, Owner: state.ConfigName(t.Owner), Requester: state.ConfigName(t.Requester), Renewers: []string{}, Issued: t.Issued, Ends: t.Ends, Expires: t.Expires, ID: t.ID}
	for _, name := range t.Renewers {
		r.Renewers = append(r.Renewers, state.ConfigName(name))
	}
	data, _ := json.Marshal(r) // of texts and numbers: never fails
	return data
}

// Decode reads a znode's data.
func Decode(data []byte) (t Token, err error) {
	var r row
	if err := json.Unmarshal(data, &r); err != nil {
		return t, err
	}
	if r.Requester == "" {
		r.Requester = r.Owner
	}
	names := append([]string{r.Owner, r.Requester}, r.Renewers...)
	for i, name := range names {
		if names[i], err = url.QueryUnescape(name); err != nil || name == "" {
			return t, fmt.Errorf("invalid principal %q", name)
		}
	}
	return Token{ID: r.ID, Owner: names[0], Requester: names[1], Renewers: names[2:], Issued: r.Issued, Expires: r.Expires, Ends: r.Ends}, nil
}

// Each calls fn for each token, with the version of its znode. Znodes that are none are passed over.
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
