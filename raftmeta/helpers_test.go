package raftmeta

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually waits for a condition that no event announces; the deadline is far above what a loaded machine needs.
func eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !f(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}

// tcpLayer is a raft.StreamLayer on loopback.
type tcpLayer struct{ net.Listener }

func (tcpLayer) Dial(a raft.ServerAddress, d time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(a), d)
}

func newLayer(t testing.TB) tcpLayer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	return tcpLayer{ln}
}

// eventuallyOr gives an event that may not come some time.
func eventuallyOr(f func() bool) {
	for end := time.Now().Add(200 * time.Millisecond); !f() && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}
