package zkclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// Servers says how to reach the servers of one ensemble.
type Servers struct {
	Addrs  []string // host:port
	Chroot string   // prefix of every path, such as /a/b, or ""
	Auth   []jute.AuthRequest
	// Omitted has the roots of the subtrees that Ensemble.Tree leaves out.
	Omitted []string
	// Dial opens a connection, including any TLS or SASL. Its errors, and the connection's, may
	// wrap ErrLogin.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// retryTimeout is how long Call retries. It allows for a leader election or a restart.
const retryTimeout = 2 * time.Minute

// Ensemble is a client that fails over between servers. It resends requests after a connection
// loss, so callers must tolerate a write being applied twice.
type Ensemble struct {
	Servers
	onEvent func(jute.Event)

	mu   sync.Mutex
	s    *Session // nil: none has begun, or it has expired
	c    *Conn
	next int // server to try first

	begun   bool // a session was established at least once
	refused int  // consecutive failed dials
}

// NewEnsemble connects at the first request, starting with server number first. onEvent may be nil.
func NewEnsemble(s Servers, first int, onEvent func(jute.Event)) *Ensemble {
	return &Ensemble{Servers: s, next: first, onEvent: onEvent}
}

// Conn returns the current connection, or tries the next server if there is none.
func (e *Ensemble) Conn(ctx context.Context) (*Conn, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.c != nil {
		select {
		case <-e.c.ended:
		default:
			return e.c, nil
		}
	}
	addr := e.Addrs[e.next%len(e.Addrs)]
	e.next++
	ctx, cancel := context.WithTimeout(ctx, wantedTimeout)
	defer cancel()
	nc, err := e.Dial(ctx, addr)
	if err != nil {
		e.refused++
		return nil, err
	}
	e.refused = 0
	s := e.s
	if s == nil {
		s = NewSession(wantedTimeout)
	}
	c, err := NewConn(ctx, nc, s, e.Auth, e.onEvent)
	if err != nil {
		if errors.Is(err, ErrExpired) {
			e.s = nil
		}
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	e.s, e.c, e.begun = s, c, true
	return c, nil
}

// neverReachable reports that every server failed twice before any session, which suggests wrong
// addresses.
func (e *Ensemble) neverReachable() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return !e.begun && e.refused >= 2*len(e.Addrs)
}

// Close ends the session.
func (e *Ensemble) Close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.c != nil {
		e.c.Close()
	}
}

// Call sends a request, retrying connection and session errors for up to retryTimeout.
func (e *Ensemble) Call(ctx context.Context, op jute.Op, r Request) (Reply, error) {
	for begun := time.Now(); ; {
		c, err := e.Conn(ctx)
		if err == nil {
			var a Reply
			a, err = c.Call(ctx, op, r)
			switch {
			case err != nil:
			case a.Code == jute.ConnectionLoss, a.Code == jute.OperationTimeout, a.Code == jute.SessionExpired, a.Code == jute.SessionMoved:
				err = fmt.Errorf("%s returned %v", c.nc.RemoteAddr(), a.Code)
				c.end(err)
			default:
				return a, nil
			}
		}
		switch {
		case ctx.Err() != nil:
			return Reply{}, ctx.Err()
		case errors.Is(err, ErrLogin):
			return Reply{}, err
		case e.neverReachable():
			return Reply{}, fmt.Errorf("no ZooKeeper server is reachable: %w", err)
		case time.Since(begun) > retryTimeout:
			return Reply{}, fmt.Errorf("no response from %s for %v: %v", strings.Join(e.Addrs, ","), retryTimeout, err)
		}
		clock.Sleep(ctx, 200*time.Millisecond)
	}
}

// At prepends the chroot to path.
func (s *Servers) At(path string) string {
	if path == "/" && s.Chroot != "" {
		return s.Chroot
	}
	return s.Chroot + path
}

// Omits reports whether a znode is in a subtree that is left out.
func (s *Servers) Omits(path string) bool { return isWithinAny(path, s.Omitted) }

// Sync waits until the connected server has applied all earlier writes.
func (e *Ensemble) Sync(ctx context.Context) error {
	_, err := e.Call(ctx, jute.OpSync, &jute.Path{Path: e.At("/")})
	return err
}

// Node reads a znode with its ACL.
func (e *Ensemble) Node(ctx context.Context, path string) (n Node, code jute.Code, err error) {
	a, err := e.Call(ctx, jute.OpGetData, &jute.PathWatch{Path: e.At(path)})
	if err != nil || a.Code != jute.OK {
		return n, a.Code, err
	}
	d := jute.NewDecoder(a.Body)
	n.Data = d.Bytes()
	n.stat(d.Stat())
	if err := d.Err(); err != nil {
		return n, 0, fmt.Errorf("%s: getData: %w", path, err)
	}
	a, err = e.Call(ctx, jute.OpGetACL, &jute.Path{Path: e.At(path)})
	if err != nil || a.Code != jute.OK {
		return n, a.Code, err
	}
	d = jute.NewDecoder(a.Body)
	n.ACL = d.ACLs()
	return n, jute.OK, d.Err()
}

// Children returns the names of a znode's children and its sequence counter.
func (e *Ensemble) Children(ctx context.Context, path string) (names []string, creates int32, code jute.Code, err error) {
	a, err := e.Call(ctx, jute.OpGetChildren2, &jute.PathWatch{Path: e.At(path)})
	if err != nil || a.Code != jute.OK {
		return nil, 0, a.Code, err
	}
	d := jute.NewDecoder(a.Body)
	names = d.Strings()
	var n Node
	n.stat(d.Stat())
	return names, n.Creates, jute.OK, d.Err()
}

// Creates returns the sequence counter of path (the number of children ever created), or 0 if it
// does not exist. ask is Ensemble.Call or Conn.Call.
func (s *Servers) Creates(
	ctx context.Context,
	ask func(context.Context, jute.Op, Request) (Reply, error),
	path string,
) (int32, error) {
	a, err := ask(ctx, jute.OpExists, &jute.PathWatch{Path: s.At(path)})
	if err != nil || a.Code != jute.OK {
		return 0, err
	}
	d := jute.NewDecoder(a.Body)
	var n Node
	n.stat(d.Stat())
	return n.Creates, d.Err()
}

func (n *Node) stat(s jute.Stat) {
	n.Ephemeral, n.Session, n.Children = s.EphemeralOwner != 0, s.EphemeralOwner, s.NumChildren
	n.Stat = Stat{s.Czxid, s.Mzxid, s.Pzxid, s.Ctime, s.Mtime, s.Version, s.Aversion}
	n.Creates = int32(uint32(s.Cversion+s.NumChildren) >> 1) // DataNode.copyStat shows 2 x creates - children
}

// Dial is Servers.Dial for a server without TLS or SASL.
func Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}
