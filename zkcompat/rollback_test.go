package zkcompat_test

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// These tests cover what the ZooKeeper port keeps for a rollback to ZooKeeper.

func backendOf(t *testing.T, n *staleNode, derives func() bool) *zkcompat.Backend {
	b, err := zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: n, Views: n, Broker: func() id.BrokerID { return 1 },
		DerivesPasswords: derives, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// nodeAt returns a node that has applied a feature level.
func newNode(t *testing.T) *fakeNode {
	n := newFakeLog(t, 1).node(t, 0)
	_, err := n.b.Sync(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestPasswordsAreDerivedOnlyOnRequest(t *testing.T) {
	always, never := func() bool { return true }, func() bool { return false }
	for name, c := range map[string]struct {
		derives func() bool
		want    bool
	}{
		"migrated":     {always, true},
		"finished":     {never, false},
		"not migrated": {nil, false},
	} {
		n := newNode(t)
		before := n.View()
		s, err := backendOf(t, newStaleNode(n, nil), c.derives).OpenSession(t.Context(), time.Minute, "h")
		if err != nil {
			t.Fatal(err)
		}
		computed := jute.DerivedPassword(int64(s.Session))
		if bytes.Equal(s.Password, computed) != c.want {
			t.Errorf("%s: the password is %x", name, s.Password)
		}
		for _, view := range []*state.View{nil, before} { // on a node that is current, and on one that is behind
			for password, valid := range map[string]bool{string(s.Password): true, jute.DerivedPasswordMarker: false, "0123456789abcdef": false} {
				_, err := backendOf(t, newStaleNode(n, view), nil).AttachSession(t.Context(), s.Session, []byte(password), time.Minute, "h")
				if errors.Is(err, zkcompat.ErrSessionGone) == valid {
					t.Errorf("%s: resuming with %q gives %v", name, password, err)
				}
			}
		}
		_, err = n.b.AttachSession(t.Context(), s.Session, computed, time.Minute, "h")
		if (err == nil) != c.want {
			t.Errorf("%s: resuming with the computed password gives %v", name, err)
		}
	}
}

func TestTopLevelZnodesRememberTheirSideOfAChroot(t *testing.T) {
	for name, c := range map[string]struct {
		chroots []string
		created string
		stored  string
		want    string
	}{
		"inside":    {[]string{"/kafka"}, "/kafka/app", "/app", "/kafka"},
		"outside":   {[]string{"/kafka"}, "/app", "/app", "/"},
		"nested":    {[]string{"/kafka"}, "/kafka/consumers/g", "/consumers/g", ""},
		"no chroot": {nil, "/app", "/app", ""},
	} {
		n := newNode(t)
		_, addr := serve(t, n.b, func(cfg *zkcompat.Config) { cfg.Chroots = c.chroots })
		session(t, addr).create(c.created, "", 0)
		if z, _ := n.View().Znode(c.stored); z.Root != c.want {
			t.Errorf("%s: the root is %q, want %q", name, z.Root, c.want)
		}
	}
}
