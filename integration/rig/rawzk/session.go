package rawzk

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// Session is a ZooKeeper session. When its connection breaks, pending requests fail with
// ErrConnectionLost, and it moves to the next host and restores its watches. (In go-zookeeper,
// setWatches races with the reader.) It runs two goroutines until Close or Abandon.
type Session struct {
	hosts   []string // in the order in which they are tried
	dial    func(addr string) (net.Conn, error)
	timeout time.Duration // session timeout

	// mu guards the fields below. waiting holds the requests without a reply, by xid. expired is set when a
	// server reports the session's expiry, and ended by Abandon; after either, the Session does not reconnect.
	mu       sync.Mutex
	conn     net.Conn // nil while disconnected
	xid      int32
	id, zxid int64
	password []byte
	waiting  map[int32]chan reply
	watches  map[string]chan struct{} // child watches by path, closed when they fire
	expired  bool
	ended    bool
	quit     chan struct{}
	wg       sync.WaitGroup
}

type reply struct {
	err  error
	body []byte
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
	ErrExpired        = errors.New("the session has expired")
)

// NewSession connects in the background. Until then, requests fail with ErrConnectionLost.
func NewSession(hosts []string, timeout time.Duration, dial func(addr string) (net.Conn, error)) *Session {
	z := &Session{hosts: hosts, dial: dial, timeout: timeout, password: make([]byte, 16), waiting: map[int32]chan reply{}, watches: map[string]chan struct{}{},
		quit: make(chan struct{})}
	z.wg.Go(z.run)
	z.wg.Go(z.ping)
	return z
}

// Close ends the session.
func (z *Session) Close() {
	_, _ = z.roundTrip(jute.OpClose, nil)
	z.Abandon()
	z.wg.Wait()
}

// Abandon disconnects without closing the session, which then expires by timeout.
func (z *Session) Abandon() {
	z.mu.Lock()
	defer z.mu.Unlock()
	if z.ended {
		return
	}
	z.ended = true
	close(z.quit)
	if z.conn != nil {
		z.conn.Close()
	}
}

func (z *Session) ID() int64 {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.id
}

func (z *Session) run() {
	for turn := 0; ; turn++ {
		conn, err := z.dial(z.hosts[turn%len(z.hosts)])
		if err == nil {
			if err = z.attach(conn); err == nil {
				z.read(conn)
			}
			conn.Close()
			z.lose()
		}
		select {
		case <-z.quit:
			return
		case <-time.After(10 * time.Millisecond):
		}
		z.mu.Lock()
		expired := z.expired
		z.mu.Unlock()
		if expired {
			return
		}
	}
}

// attach opens the session, or resumes it with its watches.
func (z *Session) attach(conn net.Conn) error {
	z.mu.Lock()
	req := jute.ConnectRequest{LastZxidSeen: z.zxid, TimeoutMs: int32(z.timeout.Milliseconds()), SessionID: z.id, Password: z.password}
	z.mu.Unlock()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := conn.Write(Frame(req.Append(nil))); err != nil {
		return err
	}
	b, err := ReadFrame(conn)
	if err != nil {
		return err
	}
	var resp jute.ConnectResponse
	if err := resp.Decode(b); err != nil {
		return err
	}
	_ = conn.SetDeadline(time.Time{})
	z.mu.Lock()
	defer z.mu.Unlock()
	// A timeout of 0 is how ZooKeeper reports an expired session.
	if resp.TimeoutMs == 0 || z.ended {
		z.expired = !z.ended
		return ErrExpired
	}
	z.id, z.password, z.conn = resp.SessionID, append([]byte(nil), resp.Password...), conn
	set := jute.SetWatches{RelativeZxid: z.zxid}
	for path := range z.watches {
		set.Child = append(set.Child, path)
	}
	if len(set.Child) == 0 {
		return nil
	}
	_, err = conn.Write(Frame(set.Append(jute.RequestHeader{Xid: -8, Op: jute.OpSetWatches}.Append(nil))))
	return err
}

// read hands out replies and events until the connection ends.
func (z *Session) read(conn net.Conn) {
	for {
		b, err := ReadFrame(conn)
		if err != nil {
			return
		}
		h, rest, err := jute.DecodeReply(b)
		if err != nil {
			return
		}
		z.mu.Lock()
		if h.Zxid > 0 {
			z.zxid = h.Zxid
		}
		var e jute.Event
		if h.Xid == jute.XidEvent && e.Decode(rest) == nil {
			if c := z.watches[e.Path]; c != nil {
				close(c)
				delete(z.watches, e.Path)
			}
		}
		if c := z.waiting[h.Xid]; c != nil {
			delete(z.waiting, h.Xid)
			r := reply{body: rest}
			if h.Err != jute.OK {
				r.err = serverError(h.Err)
			}
			c <- r
		}
		z.mu.Unlock()
	}
}

// lose fails the pending requests after the connection has ended.
func (z *Session) lose() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.conn = nil
	for xid, c := range z.waiting {
		c <- reply{err: ErrConnectionLost}
		delete(z.waiting, xid)
	}
}

func (z *Session) ping() {
	for {
		select {
		case <-z.quit:
			return
		case <-time.After(2 * time.Second):
		}
		z.mu.Lock()
		if z.conn != nil {
			_, _ = z.conn.Write(Frame(jute.RequestHeader{Xid: jute.XidPing, Op: jute.OpPing}.Append(nil)))
		}
		z.mu.Unlock()
	}
}

// roundTrip sends one request and waits for its reply, or the end of the connection.
func (z *Session) roundTrip(op jute.Op, body []byte) ([]byte, error) {
	c := make(chan reply, 1)
	z.mu.Lock()
	switch {
	case z.expired:
		z.mu.Unlock()
		return nil, ErrExpired
	case z.conn == nil:
		z.mu.Unlock()
		return nil, ErrConnectionLost
	}
	z.xid++
	z.waiting[z.xid] = c
	_, err := z.conn.Write(Frame(append(jute.RequestHeader{Xid: z.xid, Op: op}.Append(nil), body...)))
	z.mu.Unlock()
	if err != nil {
		return nil, ErrConnectionLost
	}
	select {
	case r := <-c:
		return r.body, r.err
	case <-z.quit:
		return nil, ErrConnectionLost
	}
}

func (z *Session) Create(path string, data []byte, flags int32) error {
	req := jute.CreateRequest{Path: path, Data: data, ACL: []jute.ACL{{Perms: 31, Scheme: "world", ID: "anyone"}}, Flags: flags}
	_, err := z.roundTrip(jute.OpCreate, req.Append(nil))
	return err
}

func (z *Session) Delete(path string) error {
	_, err := z.roundTrip(jute.OpDelete, (&jute.PathVersion{Path: path, Version: -1}).Append(nil))
	return err
}

func (z *Session) Set(path string, data []byte) error {
	_, err := z.roundTrip(jute.OpSetData, (&jute.SetDataRequest{Path: path, Data: data, Version: -1}).Append(nil))
	return err
}

func (z *Session) Get(path string) ([]byte, jute.Stat, error) {
	body, err := z.roundTrip(jute.OpGetData, (&jute.PathWatch{Path: path}).Append(nil))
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
	body, err := z.roundTrip(jute.OpGetChildren, (&jute.PathWatch{Path: path, Watch: watch}).Append(nil))
	if err != nil {
		return nil, nil, err
	}
	d := jute.NewDecoder(body)
	names = d.Strings()
	return names, c, d.Err()
}

// Frame prefixes body with its length.
func Frame(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func ReadFrame(r io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:])&0xffffff)
	_, err := io.ReadFull(r, b)
	return b, err
}
