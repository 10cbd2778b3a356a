package kafka

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

// RightPassword checks a password against the PLAIN and SCRAM mechanisms of the listeners, for
// ports that receive passwords directly. Without SASL listeners it checks the SCRAM credentials.
func RightPassword(v *state.View, listeners []*SASL, user, password string) bool {
	if len(listeners) == 0 {
		listeners = []*SASL{{Mechanisms: []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}}}
	}
	tried := map[string]bool{}
	for _, l := range listeners {
		if want, known := l.Passwords[user]; known && slices.Contains(l.Mechanisms, "PLAIN") && auth.SamePassword(want, []byte(password)) {
			return true
		}
		for _, m := range auth.SCRAMs {
			if !slices.Contains(l.Mechanisms, m.Name) || tried[m.Name] {
				continue
			}
			tried[m.Name] = true
			if c, err := auth.Lookup(v, user, m.Name); err == nil && c.Matches(m.Hash, password) {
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

// NewUser returns the command that sets a user's credentials for all SCRAM mechanisms.
func NewUser(user, password string) (*statepb.Command, error) {
	if len(user) > state.MaxText {
		return nil, fmt.Errorf("the user name has %d bytes, but at most %d are allowed", len(user), state.MaxText)
	}
	set := &statepb.SetConfig{Type: "users", Name: state.ConfigName(user), ZnodeVersion: -1}
	for _, m := range auth.SCRAMs {
		salt := []byte(rand.Text())
		salted, err := pbkdf2.Key(m.Hash, password, salt, auth.DefaultIterations, m.Hash().Size())
		if err != nil {
			return nil, err
		}
		set.Entries = append(set.Entries, &statepb.ConfigEntry{
			Name:  m.Name,
			Value: auth.Format(auth.NewCredentials(m.Hash, salted, salt, auth.DefaultIterations)),
		})
	}
	return &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: set}}, nil
}

// SCRAMLogin begins a SCRAM exchange for another port. Its function processes one token, and returns the user once the
// exchange has succeeded. Delegation tokens are rejected, because that port does not end sessions when they expire.
func (s *Server) SCRAMLogin(mechanism string) func(token []byte) (reply []byte, user string, err error) {
	login := &auth.Session{Config: &auth.Config{Mechanisms: []string{mechanism}}, TokenKey: s.cfg.Delegation.Key, Secret: s.cfg.Secret, Date: s.deps.Date}
	login.Begin(mechanism, 1)
	return func(token []byte) ([]byte, string, error) {
		reply, err := login.Step(s.ctx, s.deps.Views.View(), token)
		if login.ByToken {
			return nil, "", errors.New("delegation tokens are valid only on the Kafka port")
		}
		return reply, login.User, err
	}
}
