// Package raftlog adapts the logging of hashicorp/raft and raft-wal to slog.
package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

// adapter forwards hclog messages to slog.
//
// Raft logs every failed retry, so each warning is limited to one per repeatInterval. Fatal
// conditions are returned as errors, so the highest level is Warn.
type adapter struct {
	log  *slog.Logger
	name string
	args []any
	lim  *limiter
}

const repeatInterval = 5 * time.Second

// limiter records, for each message text, when it was last logged and how often it was suppressed since.
type limiter struct {
	mu   sync.Mutex
	last map[string]*repeats
}

type repeats struct {
	at         time.Time
	suppressed int
}

// pass reports whether a message may be logged now, and how many repeats were suppressed.
func (l *limiter) pass(msg string, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.last[msg]
	if s == nil {
		l.last[msg] = &repeats{at: now} // messages are constants, so the map stays small
		return 0, true
	}
	if now.Sub(s.at) < repeatInterval {
		s.suppressed++
		return 0, false
	}
	suppressed = s.suppressed
	*s = repeats{at: now}
	return suppressed, true
}

var _ hclog.Logger = (*adapter)(nil)

// New returns an hclog.Logger that writes to l.
func New(l *slog.Logger, name string) hclog.Logger {
	return &adapter{log: l.With("from", name), name: name, lim: &limiter{last: map[string]*repeats{}}}
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Trace:
		return slog.LevelDebug - 4
	case hclog.Debug:
		return slog.LevelDebug
	case hclog.Warn, hclog.Error:
		return slog.LevelWarn
	default:
		return slog.LevelInfo
	}
}

func (a *adapter) Log(l hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	level := slogLevel(l)
	if !a.log.Enabled(ctx, level) {
		return
	}
	args = plain(args)
	if level == slog.LevelWarn && harmless(msg, args) {
		level = slog.LevelDebug
		if !a.log.Enabled(ctx, level) {
			return
		}
	}
	if level == slog.LevelWarn {
		suppressed, ok := a.lim.pass(msg, time.Now())
		if !ok {
			return
		}
		if suppressed > 0 {
			args = append(args, "left_out", suppressed)
		}
	}
	a.log.Log(ctx, level, msg, args...)
}

// harmless reports whether a warning occurs in normal operation: the leader searches for the end of a
// log, an address is not yet known, the node is not yet a member or is recovering, or it closed
// the connection itself.
func harmless(msg string, args []any) bool {
	switch msg {
	case "failed to get previous log", "unable to get address for server, using fallback address",
		"no known peers, aborting election", "not part of stable configuration, aborting election":
		return true
	}
	return slices.ContainsFunc(args, func(a any) bool {
		err, ok := a.(error)
		return ok && (errors.Is(err, net.ErrClosed) || errors.Is(err, recovery.ErrNotActive))
	})
}

// plain renders hclog's own value types, which slog does not know.
func plain(args []any) []any {
	args = slices.Clone(args)
	for i, v := range args {
		if f, ok := v.(hclog.Format); ok && len(f) > 0 {
			if format, ok := f[0].(string); ok {
				args[i] = fmt.Sprintf(format, f[1:]...)
			}
		}
	}
	return args
}

func (a *adapter) Trace(msg string, args ...any) { a.Log(hclog.Trace, msg, args...) }
func (a *adapter) Debug(msg string, args ...any) { a.Log(hclog.Debug, msg, args...) }
func (a *adapter) Info(msg string, args ...any)  { a.Log(hclog.Info, msg, args...) }
func (a *adapter) Warn(msg string, args ...any)  { a.Log(hclog.Warn, msg, args...) }
func (a *adapter) Error(msg string, args ...any) { a.Log(hclog.Error, msg, args...) }

func (a *adapter) enabled(l hclog.Level) bool {
	return a.log.Enabled(context.Background(), slogLevel(l))
}
func (a *adapter) IsTrace() bool      { return a.enabled(hclog.Trace) }
func (a *adapter) IsDebug() bool      { return a.enabled(hclog.Debug) }
func (a *adapter) IsInfo() bool       { return a.enabled(hclog.Info) }
func (a *adapter) IsWarn() bool       { return a.enabled(hclog.Warn) }
func (a *adapter) IsError() bool      { return a.enabled(hclog.Error) }
func (a *adapter) ImpliedArgs() []any { return a.args }
func (a *adapter) Name() string       { return a.name }
func (a *adapter) SetLevel(hclog.Level) {
	// the slog handler decides
}
func (a *adapter) GetLevel() hclog.Level { return hclog.NoLevel }

func (a *adapter) With(args ...any) hclog.Logger {
	return &adapter{
		log:  a.log.With(plain(args)...),
		name: a.name,
		lim:  a.lim,
		args: append(a.args[:len(a.args):len(a.args)], args...),
	}
}
func (a *adapter) Named(n string) hclog.Logger {
	return &adapter{log: a.log.With("part", n), name: a.name + "." + n, args: a.args, lim: a.lim}
}
func (a *adapter) ResetNamed(n string) hclog.Logger { return New(a.log, n) }
func (a *adapter) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(a.log.Handler(), slog.LevelInfo)
}
func (a *adapter) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return a.StandardLogger(o).Writer()
}
