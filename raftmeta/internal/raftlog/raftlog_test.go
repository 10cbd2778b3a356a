package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// Messages of normal operation are logged at Debug, faults at Warn, and nothing at Error.
func TestHclogLevels(t *testing.T) {
	for _, c := range []struct {
		msg   string
		args  []any
		level slog.Level
	}{
		{"failed to get previous log", []any{"previous-index", 12, "error", errors.New("log not found")}, slog.LevelDebug},
		{"unable to get address for server, using fallback address", []any{"id", "x"}, slog.LevelDebug},
		{"no known peers, aborting election", nil, slog.LevelDebug},
		{"failed to accept connection", []any{"error", fmt.Errorf("stopped: %w", net.ErrClosed)}, slog.LevelDebug},
		{"failed to decode incoming command", []any{"error", &net.OpError{Op: "read", Err: net.ErrClosed}}, slog.LevelDebug},
		{"failed to decode incoming command", []any{"error", errors.New("connection reset by peer")}, slog.LevelWarn},
		{"failed to heartbeat", []any{"error", recovery.ErrNotActive}, slog.LevelDebug},
		{"failed to contact", []any{"time", hclog.Format{}}, slog.LevelWarn},
		{"failed to commit logs", []any{"error", errors.New("disk full")}, slog.LevelWarn},
	} {
		var out bytes.Buffer
		l := New(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})), "raft")
		l.Error(c.msg, c.args...)
		if want := "level=" + c.level.String(); !strings.Contains(out.String(), want) {
			t.Errorf("%q %v: want %s, got %q", c.msg, c.args, want, out.String())
		}
		out.Reset()
		l = New(slog.New(slog.NewTextHandler(&out, nil)), "raft")
		l.Error(c.msg, c.args...)
		if shown := out.Len() > 0; shown != (c.level >= slog.LevelInfo) {
			t.Errorf("%q at level Info: %q", c.msg, out.String())
		}
	}
}
