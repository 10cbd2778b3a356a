package broker

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// samePassword also accepts the form that Java clients send after reading a UTF-8 properties file as Latin-1.
func samePassword(want string, got []byte) bool {
	var latin1 []byte
	for _, b := range []byte(want) {
		latin1 = utf8.AppendRune(latin1, rune(b))
	}
	return subtle.ConstantTimeCompare([]byte(want), got)|subtle.ConstantTimeCompare(latin1, got) == 1
}

// RightPassword says whether clients of one of the listeners could log in with a name and a password, for ports whose clients send both at once.
// Where no listener has logins, users of SCRAM count.
func RightPassword(v *state.View, listeners []*SASL, user, password string) bool {
	if len(listeners) == 0 {
		listeners = []*SASL{{Mechanisms: []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}}}
	}
	tried := map[string]bool{}
	for _, l := range listeners {
		if want, known := l.Passwords[user]; known && slices.Contains(l.Mechanisms, "PLAIN") && samePassword(want, []byte(password)) {
			return true
		}
		for _, m := range scrams {
			if !slices.Contains(l.Mechanisms, m.name) || tried[m.name] {
				continue
			}
			tried[m.name] = true
			c, err := verifier(v, user, m.name)
			if err != nil || c.iterations > mostIterations {
				continue
			}
			salted, err := pbkdf2.Key(m.hash, password, c.salt, c.iterations, m.hash().Size())
			if err == nil && hmac.Equal(credentialsOf(m.hash, salted, c.salt, c.iterations).storedKey, c.storedKey) {
				return true
			}
		}
	}
	return false
}

// IsUser says whether the metadata or one of the listeners has a user of that name.
func IsUser(v *state.View, listeners []*SASL, user string) bool {
	_, known := v.Config("users", state.ConfigName(user))
	return known || slices.ContainsFunc(listeners, func(l *SASL) bool { return l.Passwords[user] != "" })
}

// ownIterations is how often NewUser hashes a password.
const ownIterations = 2 * leastIterations

// NewUser is the command that makes a user who logs in by SCRAM.
func NewUser(user, password string) (*statepb.Command, error) {
	set := &statepb.SetConfig{Type: "users", Name: state.ConfigName(user), ZnodeVersion: -1}
	for _, m := range scrams {
		salt := []byte(rand.Text())
		salted, err := pbkdf2.Key(m.hash, password, salt, ownIterations, m.hash().Size())
		if err != nil {
			return nil, err
		}
		set.Entries = append(set.Entries, &statepb.ConfigEntry{Name: m.name, Value: verifierText(credentialsOf(m.hash, salted, salt, ownIterations))})
	}
	return &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: set}}, nil
}

// verifierText is what the metadata keeps of a password.
func verifierText(c credentials) string {
	text := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(verifierForm, text(c.salt), text(c.storedKey), text(c.serverKey), c.iterations)
}
