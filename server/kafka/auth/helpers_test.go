package auth_test

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
)

const (
	plain    = "PLAIN"
	scram    = "SCRAM-SHA-256"
	bearer   = "OAUTHBEARER"
	tokenKey = "key of the delegation tokens"
)

var encode = base64.StdEncoding.EncodeToString

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newSession returns the state of a new connection to a listener on which ann and bob have PLAIN passwords.
func newSession() *auth.Session {
	return &auth.Session{
		Config:   &auth.Config{Mechanisms: []string{plain, scram, bearer}, Passwords: map[string]string{"ann": "a", "bob": "b"}},
		TokenKey: tokenKey,
		Secret:   func() []byte { return []byte("secret of the cluster") },
	}
}

// authenticate runs an exchange that has one message.
func authenticate(t *testing.T, s *auth.Session, mechanism, message string) ([]byte, error) {
	t.Helper()
	if !s.Begin(mechanism, 1) {
		t.Fatalf("%s is not enabled", mechanism)
	}
	return s.Step(t.Context(), nil, []byte(message))
}

// metadata is the state machine without Raft.
type metadata struct {
	*state.State
	t     *testing.T
	index id.Index
}

func newMetadata(t *testing.T) *metadata {
	m := &metadata{State: state.New(), t: t}
	m.apply(&statepb.Command{Body: &statepb.Command_Bootstrap{Bootstrap: &statepb.Bootstrap{ClusterId: "c", Level: state.MaxLevel}}})
	m.create("/delegation_token", nil)
	m.create("/delegation_token/tokens", nil)
	return m
}

func (m *metadata) apply(c *statepb.Command) {
	m.t.Helper()
	c.Version = state.CommandVersion
	entry, err := proto.Marshal(&statepb.Entry{Commands: []*statepb.Command{c}})
	must(m.t, err)
	m.index++
	if r := m.Apply(m.index, 1, entry).Settled[0].Result; r.Code != statepb.Code_OK {
		m.t.Fatalf("%v: %v", c, r)
	}
}

func (m *metadata) create(path string, data []byte) {
	m.t.Helper()
	m.apply(&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: path, Data: data}}})
}

func (m *metadata) addToken(token delegation.Token) {
	m.create(delegation.Path(token.ID), token.Encode())
}

// setUser replaces the configuration of a user with one key.
func (m *metadata) setUser(user, key, value string) {
	m.t.Helper()
	m.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
		Type: "users", Name: state.ConfigName(user), Replace: true, ZnodeVersion: -1,
		Entries: []*statepb.ConfigEntry{{Name: key, Value: value}},
	}}})
}

func (m *metadata) setPassword(user, password, salt string) {
	m.t.Helper()
	m.setUser(user, scram, auth.Format(credentials(m.t, password, salt, 1)))
}

func credentials(t *testing.T, password, salt string, iterations int) auth.Credentials {
	return auth.NewCredentials(sha256.New, saltedPassword(t, password, salt, iterations), []byte(salt), iterations)
}

func saltedPassword(t *testing.T, password, salt string, iterations int) []byte {
	salted, err := pbkdf2.Key(sha256.New, password, []byte(salt), iterations, sha256.Size)
	must(t, err)
	return salted
}

// scramClient is the client of one SCRAM-SHA-256 exchange (RFC 5802) that has received the server-first message.
type scramClient struct {
	t           *testing.T
	header      string // GS2
	firstBare   string
	serverFirst string
	nonce, salt string
	iterations  int
}

// beginSCRAM sends the client-first message.
func beginSCRAM(t *testing.T, s *auth.Session, m *metadata, header, firstBare string) (*scramClient, error) {
	t.Helper()
	s.Begin(scram, 1)
	reply, err := s.Step(t.Context(), m.View(), []byte(header+firstBare))
	if err != nil {
		return nil, err
	}
	fields := strings.Split(string(reply), ",")
	salt, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[1], "s="))
	must(t, err)
	iterations, err := strconv.Atoi(strings.TrimPrefix(fields[2], "i="))
	must(t, err)
	return &scramClient{t, header, firstBare, string(reply), strings.TrimPrefix(fields[0], "r="), string(salt), iterations}, nil
}

// withoutProof returns the correct beginning of the client-final message.
func (c *scramClient) withoutProof() string { return "c=" + encode([]byte(c.header)) + ",r=" + c.nonce }

// sign returns the proof for a client-final message, and the server-final message that must follow.
func (c *scramClient) sign(password, withoutProof string) (proof []byte, serverFinal string) {
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	salted := saltedPassword(c.t, password, c.salt, c.iterations)
	authMessage := c.firstBare + "," + c.serverFirst + "," + withoutProof
	proof = mac(salted, "Client Key")
	storedKey := sha256.Sum256(proof)
	subtle.XORBytes(proof, proof, mac(storedKey[:], authMessage))
	return proof, "v=" + encode(mac(mac(salted, "Server Key"), authMessage))
}

// finish sends a client-final message with a valid proof, and checks the server's signature.
func (c *scramClient) finish(s *auth.Session, m *metadata, password, withoutProof string) error {
	c.t.Helper()
	proof, want := c.sign(password, withoutProof)
	got, err := s.Step(c.t.Context(), m.View(), []byte(withoutProof+",p="+encode(proof)))
	if err == nil && string(got) != want {
		c.t.Errorf("server-final message %q, want %q", got, want)
	}
	return err
}
