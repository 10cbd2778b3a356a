package zkimport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

// Proof is what addauth takes.
type Proof = jute.AuthRequest

// Servers says how to reach the servers of one ensemble.
type Servers struct {
	Addrs  []string // host:port
	Chroot string   // in front of every path; "" or as /a/b
	Auth   []Proof
	// Dial opens a connection, and logs in where that is part of it. An error of it, or of the connection, may wrap ErrLogin.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// withoutLogin reaches the same servers as anybody can.
func (s *Servers) withoutLogin() Servers {
	return Servers{Addrs: s.Addrs, Chroot: s.Chroot, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}}
}

// patience is for how long an ensemble may answer nothing at all: it may be electing a leader, or be started again.
const patience = 2 * time.Minute

// ensemble asks whichever of its servers answers. A lost connection is replaced, and what was asked on it is asked again: so a write may be
// carried out twice, and each one here bears that.
type ensemble struct {
	Servers
	onEvent func(jute.Event)

	mu   sync.Mutex
	s    *session // nil: none has begun, or it has expired
	c    *conn
	next int // server to try first

	begun   bool // there was a session
	refused int  // connections in a row
}

// conn returns the connection, a new one where there is none.
func (e *ensemble) conn(ctx context.Context) (*conn, error) {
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
		s = newSession()
	}
	c, err := newConn(ctx, nc, s, e.Auth, e.onEvent)
	if err != nil {
		if errors.Is(err, errExpired) {
			e.s = nil
		}
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	e.s, e.c, e.begun = s, c, true
	return c, nil
}

// nobody tells whether there has never been a server: then the addresses are wrong.
func (e *ensemble) nobody() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return !e.begun && e.refused >= 2*len(e.Addrs)
}

func (e *ensemble) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.c != nil {
		e.c.close()
	}
}

// call asks until there is an answer.
func (e *ensemble) call(ctx context.Context, op jute.Op, r request) (reply, error) {
	for begun := time.Now(); ; {
		c, err := e.conn(ctx)
		if err == nil {
			var a reply
			a, err = c.call(ctx, op, r)
			switch {
			case err != nil:
			case a.code == jute.ConnectionLoss, a.code == jute.OperationTimeout, a.code == jute.SessionExpired, a.code == jute.SessionMoved:
				err = fmt.Errorf("%s returned %v", c.nc.RemoteAddr(), a.code)
				c.end(err)
			default:
				return a, nil
			}
		}
		switch {
		case ctx.Err() != nil:
			return reply{}, ctx.Err()
		case errors.Is(err, ErrLogin):
			return reply{}, err
		case e.nobody():
			return reply{}, fmt.Errorf("no ZooKeeper server is reachable: %w", err)
		case time.Since(begun) > patience:
			return reply{}, fmt.Errorf("no response from %s for %v: %v", strings.Join(e.Addrs, ","), patience, err)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// at is a path with the chroot in front.
func (s *Servers) at(path string) string {
	if path == "/" && s.Chroot != "" {
		return s.Chroot
	}
	return s.Chroot + path
}

// sync has the server that is asked catch up with all that was written anywhere before.
func (e *ensemble) sync(ctx context.Context) error {
	_, err := e.call(ctx, jute.OpSync, &jute.Path{Path: e.at("/")})
	return err
}

func (e *ensemble) node(ctx context.Context, path string) (n Node, code jute.Code, err error) {
	a, err := e.call(ctx, jute.OpGetData, &jute.PathWatch{Path: e.at(path)})
	if err != nil || a.code != jute.OK {
		return n, a.code, err
	}
	d := jute.NewDecoder(a.body)
	n.Data = d.Bytes()
	n.stat(d.Stat())
	if err := d.Err(); err != nil {
		return n, 0, fmt.Errorf("%s: getData: %w", path, err)
	}
	a, err = e.call(ctx, jute.OpGetACL, &jute.Path{Path: e.at(path)})
	if err != nil || a.code != jute.OK {
		return n, a.code, err
	}
	d = jute.NewDecoder(a.body)
	n.ACL = d.ACLs()
	return n, jute.OK, d.Err()
}

func (e *ensemble) children(ctx context.Context, path string) (names []string, creates int32, code jute.Code, err error) {
	a, err := e.call(ctx, jute.OpGetChildren2, &jute.PathWatch{Path: e.at(path)})
	if err != nil || a.code != jute.OK {
		return nil, 0, a.code, err
	}
	d := jute.NewDecoder(a.body)
	names = d.Strings()
	var n Node
	n.stat(d.Stat())
	return names, n.Creates, jute.OK, d.Err()
}

// creates is how many children there ever were below a path; none where the path is not. ask is a call, of an ensemble or of one connection.
func (s *Servers) creates(ctx context.Context, ask func(context.Context, jute.Op, request) (reply, error), path string) (int32, error) {
	a, err := ask(ctx, jute.OpExists, &jute.PathWatch{Path: s.at(path)})
	if err != nil || a.code != jute.OK {
		return 0, err
	}
	d := jute.NewDecoder(a.body)
	var n Node
	n.stat(d.Stat())
	return n.Creates, d.Err()
}

func (n *Node) stat(s jute.Stat) {
	n.Ephemeral, n.Children, n.czxid = s.EphemeralOwner != 0, s.NumChildren, s.Czxid
	n.Creates = int32(uint32(s.Cversion+s.NumChildren) >> 1) // DataNode.copyStat shows 2 x creates - children
}
