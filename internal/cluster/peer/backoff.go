package peer

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// A node has many callers that retry within milliseconds, because failover depends on it. When a peer
// keeps refusing them, they get its last refusal instead of a new connection.
const (
	// freeRefusals is the number of consecutive refusals that cause no pause.
	freeRefusals = 10
	// A pause is the time since the first refusal divided by pauseDivisor, and at most maxPause. It thus
	// prolongs a short outage by only a fraction.
	pauseDivisor = 8
	maxPause     = time.Second
	// refusalMemory is how long a series of refusals is kept after the last one.
	refusalMemory = 10 * time.Second
)

// dialKey identifies dials that a peer treats alike.
type dialKey struct {
	addr string
	want id.DirectoryID
	kind byte
}

// refusals is a series of failed dials.
type refusals struct {
	count       int
	first, last time.Time
	until       time.Time // the end of the pause
	err         error     // of the last one
}

// backoff paces dials. The zero value is ready for concurrent use.
type backoff struct {
	mu     sync.Mutex
	series map[dialKey]*refusals
}

// paused returns the last refusal if it is too early for another dial.
func (b *backoff) paused(k dialKey, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.series[k]
	if r == nil || !now.Before(r.until) {
		return nil
	}
	if provesDeath := k.kind == kindProbe && errors.Is(r.err, ErrRefused); provesDeath {
		return nil // the peer may have started since
	}
	return r.err
}

// record takes the outcome of a dial. One that timed out has paused already.
func (b *backoff) record(k dialKey, err error, now time.Time) {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		delete(b.series, k)
		return
	}
	maps.DeleteFunc(b.series, func(_ dialKey, r *refusals) bool { return now.Sub(r.last) > refusalMemory })
	r := b.series[k]
	// A port that opens or closes belongs to another process, whose refusals may end at once.
	if r == nil || errors.Is(r.err, ErrRefused) != errors.Is(err, ErrRefused) {
		r = &refusals{first: now}
		if b.series == nil {
			b.series = map[dialKey]*refusals{}
		}
		b.series[k] = r
	}
	r.count, r.last, r.err = r.count+1, now, err
	if r.count > freeRefusals {
		r.until = now.Add(min(now.Sub(r.first)/pauseDivisor, maxPause))
	}
}

// connected ends the pauses for a peer after a handshake with it, in either direction.
func (b *backoff) connected(peer Identity) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for k, r := range b.series {
		if k.want == peer.Directory || k.want == "" && k.addr == peer.Addr {
			r.until = time.Time{}
		}
	}
}

// reset forgets all refusals, because this node has a new identity or certificate.
func (b *backoff) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.series)
}
