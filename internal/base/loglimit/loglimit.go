// Package loglimit rate-limits repeated log messages, so that a client in a reconnect loop cannot
// fill the disk. Limit keeps a token bucket per kind of message, in bounded memory.
package loglimit

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Each kind may log Burst lines at once, and then one per Every.
const (
	Burst = 10
	Every = time.Second
	// maxKinds is the number of kinds at which all buckets are reset.
	maxKinds = 4096
)

// Limit rate-limits log lines by kind. K should identify the source and cause of a message, without
// details that vary. The zero value is ready and safe for concurrent use.
type Limit[K comparable] struct {
	mu    sync.Mutex
	kinds map[K]*kind
}

type kind struct {
	full    time.Time // when the bucket will be full again
	skipped int
}

// Allow reports whether to log a line of kind k, and how many were suppressed since the last.
func (l *Limit[K]) Allow(k K, now time.Time) (skipped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.kinds[k]
	if s == nil {
		if l.kinds == nil || len(l.kinds) >= maxKinds {
			l.kinds = map[K]*kind{}
		}
		s = &kind{full: now}
		l.kinds[k] = s
	}
	if s.full.Before(now) {
		s.full = now
	}
	if s.full.Sub(now) > (Burst-1)*Every {
		s.skipped++
		return 0, false
	}
	s.full = s.full.Add(Every)
	skipped, s.skipped = s.skipped, 0
	return skipped, true
}

// Log writes a line of the kind, if one is allowed now, with the number of those left out since the
// last as "left_out".
func (l *Limit[K]) Log(log *slog.Logger, level slog.Level, k K, now time.Time, msg string, args ...any) {
	skipped, ok := l.Allow(k, now)
	if !ok {
		return
	}
	if skipped > 0 {
		args = append(args, "left_out", skipped)
	}
	log.Log(context.Background(), level, msg, args...)
}
