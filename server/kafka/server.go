package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/internal/base/netconn"
	"github.com/barnabas-mq/barnabas/internal/base/watchdog"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// Server answers Kafka clients on any number of listeners. New starts nothing; Serve runs one
// listener; Stop ends all.
type Server struct {
	*broker
	handlers *handlers
	apis     map[int16]*api
	budget   *memory.Semaphore // memory pool for request frames
	unsent   *memory.Semaphore // memory pool for responses

	decoding chan struct{}      // semaphore for decoding large frames
	watchdog *watchdog.Watchdog // of deferred requests and of readers that sync

	ctx    context.Context // of all connections; ends with Stop
	cancel context.CancelCauseFunc
	nextID atomic.Uint64

	mu        sync.Mutex
	stopped   bool
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
	running   sync.WaitGroup // Serve calls and connections
}

// ErrStopped is the cause of contexts that end with the server.
var ErrStopped = errors.New("the broker is stopping")

// New checks the configuration and returns a Server that does not run yet.
func New(cfg Config, deps Deps) (*Server, error) {
	cfg = cfg.withDefaults()
	if err := errors.Join(cfg.validate(), deps.validate()); err != nil {
		return nil, err
	}
	s := &Server{
		broker: &broker{cfg: cfg, deps: timed(deps), log: cfg.Logger, throttle: newThrottle(deps.Views, cfg.Quotas),
			unanswered: memory.NewQuota(cfg.UnansweredMaxBytes)},
		apis: map[int16]*api{}, budget: memory.NewSemaphore(cfg.QueuedMaxBytes), unsent: memory.NewSemaphore(cfg.UnsentMaxBytes),
		decoding:  make(chan struct{}, decoders),
		watchdog:  watchdog.New(handOverAfter),
		listeners: map[net.Listener]struct{}{}, conns: map[*conn]struct{}{},
	}
	apis := served()
	if cfg.Authorizer != nil {
		apis = slices.DeleteFunc(apis, func(a api) bool { return a.rule == nil })
	}
	for i := range apis {
		s.apis[apis[i].key] = &apis[i]
	}
	s.latestFetches = s.LatestFetches
	s.handlers = newHandlers(s.broker, apis)
	limit := memory.Limit(cfg.MemoryLimit)
	s.handlers.partitionHandlers.sessions.limit, s.handlers.shareHandlers.sessions.limit = limit, limit
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s, nil
}

// Listener is the name and security configuration of a listener.
type Listener struct {
	Name  string
	TLS   *tls.Config         // nil for plaintext
	Names authorizer.NameRule // maps client certificates to users
	SASL  *SASL               // nil disables SASL
}

// Serve accepts connections until the listener fails permanently, or until Stop, when it returns
// nil. as.Name selects the endpoints advertised to its clients. Serve closes ln.
func (s *Server) Serve(ln net.Listener, as Listener) error {
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		_ = ln.Close()
		return nil
	}
	s.listeners[ln] = struct{}{}
	s.running.Add(1)
	s.mu.Unlock()
	defer s.running.Done()
	defer func() {
		s.mu.Lock()
		delete(s.listeners, ln)
		s.mu.Unlock()
		_ = ln.Close()
	}()
	backoff := time.Millisecond
	for {
		nc, err := ln.Accept()
		switch {
		case s.ctx.Err() != nil:
			if err == nil {
				reset(nc)
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("broker: listener %s at %s: %w", as.Name, ln.Addr(), err)
		case err != nil: // transient, such as EMFILE or ECONNABORTED
			s.log.Warn("broker: accept failed; retrying", "listener", as.Name, "error", err, "in", backoff)
			clock.Sleep(s.ctx, backoff)
			backoff = min(2*backoff, time.Second)
			continue
		}
		backoff = time.Millisecond
		s.admit(nc, as)
	}
}

func (s *Server) admit(nc net.Conn, as Listener) {
	c := newConn(s, nc, as)
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		reset(nc)
		return
	}
	s.conns[c] = struct{}{}
	s.running.Add(1)
	s.mu.Unlock()
	s.cfg.Metrics.Connections(1)
	s.cfg.Activity.Connected(as.Name)
	go func() {
		defer s.running.Done()
		c.serve(s.ctx)
		c.topicUse.report(0)
		if client, ok := c.who(); ok && s.cfg.Left != nil {
			s.cfg.Left(client)
		}
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
		s.cfg.Metrics.Connections(-1)
		s.cfg.Activity.Disconnected(c.listener)
	}()
}

// Stop closes all listeners and connections, cancels waiting requests, and waits for all
// goroutines. In-flight requests have an unknown outcome, as with any disconnect. It is idempotent.
func (s *Server) Stop() {
	s.mu.Lock()
	s.stopped = true
	for c := range s.conns {
		if !c.answered.Load() {
			reset(c.sock.Wire)
		}
	}
	s.cancel(ErrStopped)
	for ln := range s.listeners {
		_ = ln.Close()
	}
	for c := range s.conns {
		_ = c.sock.Wire.Close()
	}
	s.mu.Unlock()
	s.running.Wait()
}

// reset closes a connection with a TCP RST. Clients treat an orderly close before the first
// responses as a TLS or SASL mismatch, and stop retrying.
func reset(nc net.Conn) {
	if tcp, ok := nc.(netconn.LingeringConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = nc.Close()
}

// Connections is how many clients are connected.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}
