package rawzk

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

const (
	reconnectPause = 10 * time.Millisecond
	handshakeLimit = 10 * time.Second
)

// Session is a ZooKeeper session. When its connection breaks, pending requests fail with
// ErrConnectionLost, and it moves to the next host and restores its watches. (In go-zookeeper,
// setWatches races with the reader.) It reconnects until it expires, or until Close or Abandon.
type Session struct {
	ctx context.Context // its cause is the error of all requests after the end
	end context.CancelCauseFunc
	wg  sync.WaitGroup

	mu      sync.Mutex
	conn    *zkclient.Conn // the latest, which may have ended; nil before the first
	id      int64
	watches map[string]chan struct{} // child watches by path, closed when they fire
}

// serverError is an error code from the server.
type serverError jute.Code

func (f serverError) Error() string { return jute.Code(f).String() }

const (
	ErrNoNode     = serverError(jute.NoNode)
	ErrNodeExists = serverError(jute.NodeExists)
)

var (
	ErrConnectionLost = errors.New("the connection was lost")
	ErrExpired        = zkclient.ErrExpired
)

// NewSession connects in the background, to the hosts in turn. Until then, requests fail with
// ErrConnectionLost.
func NewSession(hosts []string, timeout time.Duration, dial func(addr string) (net.Conn, error)) *Session {
	z := &Session{watches: map[string]chan struct{}{}}
	z.ctx, z.end = context.WithCancelCause(context.Background())
	z.wg.Go(func() {
		s := zkclient.NewSession(timeout)
		for turn := 0; z.ctx.Err() == nil; turn++ {
			nc, err := dial(hosts[turn%len(hosts)])
			if err == nil {
				err = z.use(nc, s)
			}
			if errors.Is(err, ErrExpired) {
				z.end(ErrExpired)
			}
			clock.Sleep(z.ctx, reconnectPause)
		}
	})
	return z
}

// Close ends the session.
func (z *Session) Close() {
	_, _ = z.roundTrip(jute.OpClose, noBody{}) // if it fails, the session expires
	z.Abandon()
	z.wg.Wait()
}

type noBody struct{}

func (noBody) Append(b []byte) []byte { return b }

// Abandon disconnects without closing the session, which then expires by timeout.
func (z *Session) Abandon() { z.end(ErrConnectionLost) }

func (z *Session) ID() int64 {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.id
}

// use opens s on nc, or resumes it with its watches. It returns when the connection or z has ended.
func (z *Session) use(nc net.Conn, s *zkclient.Session) error {
	defer nc.Close()
	ctx, cancel := context.WithTimeout(z.ctx, handshakeLimit)
	defer cancel()
	conn, err := zkclient.NewConn(ctx, nc, s, nil, z.fire)
	if err != nil {
		return err
	}
	z.mu.Lock()
	watches := jute.SetWatches{RelativeZxid: s.Zxid.Load(), Child: slices.Collect(maps.Keys(z.watches))}
	z.mu.Unlock()
	if len(watches.Child) > 0 {
		if _, err := conn.Call(z.ctx, jute.OpSetWatches, &watches); err != nil {
			return err
		}
	}
	z.mu.Lock()
	z.conn, z.id = conn, s.ID
	z.mu.Unlock()
	select {
	case <-conn.Ended():
	case <-z.ctx.Done():
	}
	return nil
}

// fire triggers the watch on the event's path.
func (z *Session) fire(e jute.Event) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if c := z.watches[e.Path]; c != nil {
		close(c)
		delete(z.watches, e.Path)
	}
}

// roundTrip sends one request and waits for its reply, or the end of the connection.
func (z *Session) roundTrip(op jute.Op, r zkclient.Request) ([]byte, error) {
	if err := context.Cause(z.ctx); err != nil {
		return nil, err
	}
	z.mu.Lock()
	conn := z.conn
	z.mu.Unlock()
	if conn == nil {
		return nil, ErrConnectionLost
	}
	reply, err := conn.Call(z.ctx, op, r)
	if err != nil {
		return nil, ErrConnectionLost
	}
	if reply.Code != jute.OK {
		return nil, serverError(reply.Code)
	}
	return reply.Body, nil
}

func (z *Session) Create(path string, data []byte, flags int32) error {
	_, err := z.roundTrip(jute.OpCreate, &jute.CreateRequest{Path: path, Data: data, ACL: jute.OpenACL, Flags: flags})
	return err
}

func (z *Session) Delete(path string) error {
	_, err := z.roundTrip(jute.OpDelete, &jute.PathVersion{Path: path, Version: -1})
	return err
}

func (z *Session) Set(path string, data []byte) error {
	_, err := z.roundTrip(jute.OpSetData, &jute.SetDataRequest{Path: path, Data: data, Version: -1})
	return err
}

func (z *Session) Get(path string) ([]byte, jute.Stat, error) {
	body, err := z.roundTrip(jute.OpGetData, &jute.PathWatch{Path: path})
	if err != nil {
		return nil, jute.Stat{}, err
	}
	d := jute.NewDecoder(body)
	data := d.Bytes()
	stat := d.Stat()
	return data, stat, d.Err()
}

// Children lists a node's children and, if it is there, watches them until they change.
func (z *Session) Children(path string, watch bool) (names []string, changed <-chan struct{}, err error) {
	c := make(chan struct{})
	if watch { // an event may come with the reply
		z.mu.Lock()
		z.watches[path] = c
		z.mu.Unlock()
	}
	body, err := z.roundTrip(jute.OpGetChildren, &jute.PathWatch{Path: path, Watch: watch})
	if err != nil {
		return nil, nil, err
	}
	d := jute.NewDecoder(body)
	names = d.Strings()
	return names, c, d.Err()
}
