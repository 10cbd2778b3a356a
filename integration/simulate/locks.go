package main

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// One ZooKeeper client for each node contends for a lock, which is an ephemeral znode. The clients have
// the timeouts of ZooKeeper's Java client.

const (
	lockPath     = "/lock"
	lockSession  = 6 * time.Second
	lockInterval = time.Second
	// lockReadTimeout is how long a client waits for a response, and how long it trusts one.
	lockReadTimeout = lockSession * 2 / 3
	// lockConnectTimeout is the share of one server in three.
	lockConnectTimeout = lockSession / 3
)

// lock records which session believes that it holds the lock, and until when. Two sessions must never believe
// so at once. The session is 0 until the first confirmation.
type lock struct {
	mu      sync.Mutex
	session int64
	until   time.Time
}

// confirm records that a request which was sent at the given time has shown the session as the owner.
// It returns another session that still believes the same, or 0.
func (l *lock) confirm(session int64, sent, now time.Time) (rival int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.session != session && now.Before(l.until) {
		return l.session
	}
	l.session = session
	l.until = sent.Add(lockReadTimeout)
	return 0
}

// checkLockWasHeld guards against a run whose contenders have tested nothing. They must have stopped.
func (r *run) checkLockWasHeld() {
	if r.lock != nil && r.lock.session == 0 {
		r.violate("coverage", "no ZooKeeper client has held %s", lockPath)
	}
}

// contender is one client. Only its goroutine uses it.
type contender struct {
	run  *run
	node int // the server that it uses or tries next

	conn     net.Conn
	session  int64
	password []byte
	zxid     int64
	xid      int32
	served   time.Time // of the last response
}

func (r *run) startContenders(ctx context.Context, wg *sync.WaitGroup) {
	r.lock = &lock{}
	for _, n := range r.memberNodes() {
		c := &contender{run: r, node: n.ID, password: make([]byte, 16), served: time.Now()}
		wg.Go(func() {
			for ctx.Err() == nil {
				c.useServer(ctx)
				c.node = c.node%r.Config.Nodes + 1
				clock.Sleep(ctx, quickInterval)
			}
		})
	}
}

// useServer returns when the connection fails or ctx ends.
func (c *contender) useServer(ctx context.Context) {
	defer c.checkWait()
	conn, err := harness.DialTimeout("tcp", c.run.cluster.Node(c.node).ZooKeeper, lockConnectTimeout)
	if err != nil {
		return
	}
	defer conn.Close()
	c.conn = conn
	err = c.connect()
	if err != nil {
		return
	}
	for err == nil && ctx.Err() == nil {
		err = c.contend()
		if err == nil {
			clock.Sleep(ctx, lockInterval)
		}
	}
	if err != nil {
		c.disconnected(err)
	}
}

func (c *contender) exchange(request []byte, limit time.Duration) ([]byte, error) {
	err := c.conn.SetDeadline(time.Now().Add(limit))
	if err == nil {
		_, err = c.conn.Write(rawzk.Frame(request))
	}
	if err != nil {
		return nil, err
	}
	return rawzk.ReadFrame(c.conn)
}

// connect opens or resumes the session. After an expiry, the next call opens a new one.
func (c *contender) connect() error {
	request := jute.ConnectRequest{LastZxidSeen: c.zxid, TimeoutMs: int32(lockSession.Milliseconds()), SessionID: c.session, Password: c.password}
	frame, err := c.exchange(request.Append(nil), lockConnectTimeout)
	var response jute.ConnectResponse
	if err == nil {
		err = response.Decode(frame)
	}
	if err != nil {
		return err
	}
	// This is how ZooKeeper reports an expired session.
	if response.TimeoutMs == 0 {
		c.expired()
		c.session = 0
		c.password = make([]byte, 16)
		return rawzk.ErrExpired
	}
	c.session = response.SessionID
	c.password = response.Password
	return nil
}

func (c *contender) request(op jute.Op, body jute.Record) (jute.Code, []byte, error) {
	c.xid++
	frame, err := c.exchange(body.Append(jute.RequestHeader{Xid: c.xid, Op: op}.Append(nil)), lockReadTimeout)
	if err != nil {
		return 0, nil, err
	}
	header, rest, err := jute.DecodeReply(frame)
	if err != nil {
		return 0, nil, err
	}
	c.checkWait()
	c.served = time.Now()
	c.zxid = max(c.zxid, header.Zxid)
	return header.Err, rest, nil
}

// contend takes the lock if it is free, and otherwise learns who holds it.
func (c *contender) contend() error {
	sent := time.Now()
	code, body, err := c.request(jute.OpExists, &jute.PathWatch{Path: lockPath})
	switch {
	case err != nil:
		return err
	case code == jute.NoNode: // the next round shows the result
		const allPermissions = 31
		_, _, err = c.request(jute.OpCreate, &jute.CreateRequest{Path: lockPath, Flags: jute.FlagEphemeral,
			ACL: []jute.ACL{{Perms: allPermissions, Scheme: "world", ID: "anyone"}}})
		return err
	case code != jute.OK:
		return errors.New(code.String())
	}
	decoder := jute.NewDecoder(body)
	if decoder.Stat().EphemeralOwner != c.session {
		return decoder.Err()
	}
	rival := c.run.lock.confirm(c.session, sent, time.Now())
	if rival != 0 {
		c.run.violate("one owner",
			"node %d shows session %x as the holder of %s, while session %x may still trust that it is", c.node, c.session, lockPath, rival)
	}
	return nil
}
