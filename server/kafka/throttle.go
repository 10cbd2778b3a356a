package kafka

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/quota"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// A client over its quota gets an immediate response with a throttle time, and its connection is
// muted for that long (KIP-219).

// throttle counts what clients use of their quotas at this broker. It keeps one token bucket (quota.Use) for
// each quota.Share, which names the clients that draw on it. mu guards uses, the buckets and forgetAt.
type throttle struct {
	views    state.Source
	cfg      Quotas
	known    atomic.Pointer[knownQuotas]
	mu       sync.Mutex
	uses     map[quota.Share]*quota.Use
	forgetAt int // size of uses at which full buckets are evicted
}

// knownQuotas caches the quotas of one configuration version.
type knownQuotas struct {
	at state.ConfigsVersion
	*quota.Quotas
}

// fewUses is the number of buckets below which none is evicted.
const fewUses = 1024

func newThrottle(views state.Source, cfg Quotas) *throttle {
	return &throttle{views: views, cfg: cfg, uses: map[quota.Share]*quota.Use{}, forgetAt: fewUses}
}

// quotas returns the current quotas, and rebuilds the cached ones after a configuration change.
func (t *throttle) quotas() *quota.Quotas {
	v := t.views.View()
	k := t.known.Load()
	if k == nil || k.at != v.ConfigsVersion() {
		k = &knownQuotas{v.ConfigsVersion(), quota.FromView(v, t.cfg.Others)}
		t.known.Store(k)
	}
	return k.Quotas
}

func (t *throttle) window(kind quota.Kind) time.Duration {
	if kind == quota.Mutations {
		return t.cfg.MutationWindow
	}
	return t.cfg.Window
}

// with calls fn with the token bucket of s while holding t.mu.
func (t *throttle) with(s quota.Share, rate float64, fn func(u *quota.Use, now time.Time, window time.Duration)) {
	now, window := time.Now(), t.window(s.Kind)
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.uses[s]
	if u == nil {
		t.forget(now)
		begun := quota.Begin(now, rate, window)
		u = &begun
		t.uses[s] = u
	}
	fn(u, now, window)
}

// forget evicts full buckets, since clients can invent any number of IDs.
func (t *throttle) forget(now time.Time) {
	if len(t.uses) < t.forgetAt {
		return
	}
	q := t.known.Load()
	for s, u := range t.uses {
		rate, _, ok := q.Of(s.Kind, s.Entity.User, s.Entity.Client)
		if s.Entity.IP != "" {
			rate, _, ok = q.OfAddress(s.Entity.IP)
		}
		if !ok || u.Rested(now, rate, t.window(s.Kind)) {
			delete(t.uses, s)
		}
	}
	t.forgetAt = max(fewUses, 2*len(t.uses))
}

// fetchThrottled reports whether the consumer quota is exhausted, possibly by other connections,
// and sets the call's throttle time. Such a fetch returns no records.
func (t *throttle) fetchThrottled(c *call) bool {
	if !c.hasQuotas {
		return false
	}
	var delay time.Duration
	if rate, share, ok := t.quotas().Of(quota.Consumed, c.user(), c.clientID); ok {
		t.with(share, rate, func(u *quota.Use, now time.Time, window time.Duration) { delay = u.Take(now, rate, window, 0) })
	}
	c.throttleFor(delay)
	return delay > time.Millisecond
}

// take charges amount to the client's quota and returns the throttle time.
func (t *throttle) take(kind quota.Kind, c *call, amount float64) (delay time.Duration) {
	rate, share, ok := t.quotas().Of(kind, c.user(), c.clientID)
	if ok && amount > 0 {
		t.with(share, rate, func(u *quota.Use, now time.Time, window time.Duration) { delay = u.Take(now, rate, window, amount) })
	}
	return delay
}

// chargeMutations charges created or deleted partitions. A client in debt is rejected if its
// version supports THROTTLING_QUOTA_EXCEEDED, and is otherwise throttled.
func (t *throttle) chargeMutations(c *call, partitions int, knowsError bool) *fault {
	rate, share, ok := t.quotas().Of(quota.Mutations, c.user(), c.clientID)
	if !ok {
		return nil
	}
	var delay time.Duration
	t.with(share, rate, func(u *quota.Use, now time.Time, window time.Duration) {
		if knowsError {
			delay, ok = u.Try(now, rate, window, float64(partitions))
		} else {
			delay = u.Take(now, rate, window, float64(partitions))
		}
	})
	if !ok {
		c.throttleFor(delay)
		return faultOf(kerr.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
	}
	if !knowsError {
		c.throttleFor(delay)
	}
	return nil
}

// connect charges a new connection. If ok is false, nothing was charged, and the caller must close
// the connection after delay.
func (t *throttle) connect(host string) (delay time.Duration, ok bool) {
	rate, share, limited := t.quotas().OfAddress(host)
	if !limited {
		return 0, true
	}
	t.with(share, rate, func(u *quota.Use, now time.Time, window time.Duration) { delay, ok = u.Try(now, rate, window, 1) })
	return delay, ok
}

// maxFetchBytes caps most at one window of the consumer quota, since more would always throttle the
// client.
func (t *throttle) maxFetchBytes(c *call, most int) int {
	if rate, _, ok := t.quotas().Of(quota.Consumed, c.user(), c.clientID); ok {
		return int(min(float64(most), max(rate*t.cfg.Window.Seconds(), 1)))
	}
	return most
}

// user returns the principal's name in quota entities.
func (c *call) user() string { return strings.TrimPrefix(c.principal, "User:") }

// throttleFor raises the call's throttle time to at least delay.
func (c *call) throttleFor(delay time.Duration) { atLeast(&c.throttleTime, int64(delay)) }

// charge accounts for the fetched bytes and request time. If a quota is exceeded, it sets the
// response's throttle time and mutes the connection.
func (c *conn) charge(cl *call, resp kmsg.Response) {
	if !cl.hasQuotas {
		return
	}
	t := c.srv.throttle
	if f, ok := resp.(recordsResponse); ok { // it has records
		cl.throttleFor(t.take(quota.Consumed, cl, float64(f.size())))
	}
	// The longer of the two throttle times applies. forBytes later shows which quota caused it.
	forBytes := time.Duration(cl.throttleTime.Load())
	// As in Kafka, request time throttling is capped at one window.
	cl.throttleFor(min(t.take(quota.RequestTime, cl, cl.worked().Seconds()*100), t.cfg.Window))
	delay := time.Duration(cl.throttleTime.Load())
	if delay <= 0 {
		return
	}
	if r, ok := resp.(kmsg.SetThrottleResponse); ok {
		r.SetThrottle(int32(delay.Milliseconds()))
	}
	if _, isFetch := resp.(*fetchResponse); isFetch {
		by := &fetchQuota{quota.Consumed, cl.user()}
		if delay > forBytes {
			by.kind = quota.RequestTime
		}
		c.fetchGate.fetched.throttledBy.Store(by)
	}
	c.muteFor(delay)
	c.srv.cfg.Metrics.Throttled(delay)
}

// muteFor suspends reads from the connection.
func (c *conn) muteFor(delay time.Duration) {
	atLeast(&c.mutedUntil, int64(time.Since(c.begun)+delay))
}

// atLeast atomically raises to to n, if it is lower.
func atLeast(to *atomic.Int64, n int64) {
	for {
		if had := to.Load(); had >= n || to.CompareAndSwap(had, n) {
			return
		}
	}
}

// awaitUnmute waits until the connection may be read again.
func (c *conn) awaitUnmute(ctx context.Context) error {
	for {
		left := time.Duration(c.mutedUntil.Load()) - time.Since(c.begun)
		if left <= 0 {
			return nil
		}
		if !clock.Sleep(ctx, left) {
			return context.Cause(ctx)
		}
	}
}

// checkConnectionRate rejects the connection if its address exceeds connection_creation_rate.
func (c *conn) checkConnectionRate(ctx context.Context) error {
	delay, ok := c.srv.throttle.connect(c.host)
	if ok {
		return nil
	}
	refused := transport.Refuse("connection rate", "address %s exceeded its connection creation rate quota", c.host)
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, lineKind{host: c.host, why: refused.Reason}, time.Now(),
		"connection closed: "+refused.Message,
		"address", c.addr, "listener", c.listener)
	clock.Sleep(ctx, delay) // so that the client does not retry immediately
	return refused
}

// recordsResponse is a response that knows the size of its records.
type recordsResponse interface{ size() int }

var _ = []recordsResponse{(*fetchResponse)(nil), (*shareFetchResponse)(nil)}

// size returns the number of record bytes in the response.
func (f *fetchResponse) size() (n int) {
	for i := range f.Topics {
		for j := range f.Topics[i].Partitions {
			n += len(f.Topics[i].Partitions[j].RecordBatches)
		}
	}
	for _, s := range f.files {
		if s != nil {
			n += s.Size
		}
	}
	return n
}
