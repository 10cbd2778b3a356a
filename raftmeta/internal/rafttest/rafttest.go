// Package rafttest holds the helpers shared by the tests of raftmeta and its internal packages.
package rafttest

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// DiscardLogger returns a logger without output.
func DiscardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// Must fails the test on an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Eventually polls a condition. The deadline is far above what a loaded machine needs.
func Eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !f(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// TCPLayer is a raft.StreamLayer on loopback.
type TCPLayer struct{ net.Listener }

// Dial implements raft.StreamLayer.
func (TCPLayer) Dial(a raft.ServerAddress, d time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(a), d)
}

// NewTCPLayer listens on a free port.
func NewTCPLayer(t testing.TB) TCPLayer {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	Must(t, err)
	return TCPLayer{ln}
}

// WaitBriefly polls a condition that may never hold, for up to 200 ms.
func WaitBriefly(f func() bool) {
	for end := time.Now().Add(200 * time.Millisecond); !f() && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}
