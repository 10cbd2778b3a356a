package zkcompat_test

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// Reading the metadata is not enough to hijack a session. Sessions from below feature level 4
// keep working.
func TestMetadataHasNoPasswordOfASession(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	_, addr := serve(t, n.b, nil)
	unhashed := []byte("0123456789abcdef")
	created := f.apply(&statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{
		TimeoutMs: 10_000, Password: unhashed, Broker: 1}}})
	earlier := jute.ConnectResponse{SessionID: created.Value, Password: unhashed}
	later := session(t, addr).resp
	stored := func(of jute.ConnectResponse) []byte {
		row, _ := n.View().Session(id.SessionID(of.SessionID))
		return row.Password
	}
	resumes := func(to jute.ConnectResponse, password []byte) bool {
		return connect(t, addr, jute.ConnectRequest{SessionID: to.SessionID, Password: password, TimeoutMs: 10_000}).resp.SessionID == to.SessionID
	}
	if bytes.Equal(stored(later), later.Password) || resumes(later, stored(later)) {
		t.Error("the stored value works as the session password")
	}
	if !resumes(earlier, earlier.Password) || !resumes(later, later.Password) {
		t.Error("a session could not be resumed with its password")
	}
}

// staleNode returns an old view until its next proposal.
type staleNode struct {
	*fakeNode
	old *state.View
}

func (n *staleNode) View() *state.View { return cmp.Or(n.old, n.fakeNode.View()) }

func newStaleNode(n *fakeNode, old *state.View) *staleNode {
	stale := &staleNode{n, old}
	n.Intercept(func(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
		stale.old = nil
		return n.Commit(ctx, c)
	})
	return stale
}

// A node that has not yet applied a session cannot know whether its password or a verifier is stored.
func TestSessionsMoveToNodesThatAreBehind(t *testing.T) {
	f := newFakeLog(t, 1)
	n := f.node(t, 0)
	late := newStaleNode(f.node(t, 0), n.View())
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: late, Views: late, Broker: func() id.BrokerID { return 1 }, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	s, err := n.b.OpenSession(t.Context(), time.Minute, "h")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.AttachSession(t.Context(), s.Session, s.Password, time.Minute, "h"); err != nil {
		t.Error(err)
	}
}

// Old tools write secrets into broker configurations. They are rejected, to keep them out of the
// metadata log.
func TestNoPasswordsInConfigurationsOfBrokers(t *testing.T) {
	var log testtool.Log
	_, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	c := session(t, addr)
	with := func(key string) string { return `{"version":1,"config":{"` + key + `":"Marked"}}` }
	for _, key := range []string{"ssl.key.password", "listener.name.a.ssl.keystore.key", "listener.name.a.plain.sasl.jaas.config", "password.encoder.secret"} {
		if m, _ := c.call(jute.OpCreate, &jute.CreateRequest{Path: "/config/brokers/1", Data: []byte(with(key)), ACL: jute.OpenACL}); m.Err != jute.BadArguments {
			t.Fatalf("%s: %v", key, m.Err)
		}
	}
	c.create("/config/brokers/1", with("ssl.keystore.location"), 0)
	if got := log.String(); !strings.Contains(got, "ssl.key.password") || strings.Contains(got, "Marked") {
		t.Errorf("the log does not say why, or has the password: %s", got)
	}
}
