package zkcompat_test

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// A touch report (Server.Touches) lists the sessions that the Raft leader should renew. A
// connection queues MaxQueuedBytes of requests, and beyond that uses a shared buffer of
// MaxBorrowed. With IgnoreLeaderContact false, responses wait for the leader's acknowledgement, as in
// production.

// heldPath is among Kafka's ACLs, so each write to it is a command of its own instead of part of a pipeline.
const heldPath = "/kafka-acl/held"

// holdingBackend blocks every write.
func holdingBackend(t testing.TB) *zkcompat.Backend {
	return newBlockingBackend(t, func(*statepb.Command) <-chan struct{} { return make(chan struct{}) })
}

func awaitReceived(t *testing.T, s *zkcompat.Server, frames int64) {
	t.Helper()
	testtool.Eventually(t, time.Minute, func() error {
		if got := s.Stats().Received; got < frames {
			return fmt.Errorf("%d of %d frames were read", got, frames)
		}
		return nil
	})
}

// reportAll acknowledges a touch report that covers all client activity so far.
func reportAll(s *zkcompat.Server, clk *bootClock) {
	clk.add(time.Millisecond)
	s.AckTouches(s.Touches())
}

// Pings overtake queued requests, and queued requests do not keep a silent session alive.
func TestPingsBehindManyRequests(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, holdingBackend(t), func(c *zkcompat.Config) { c.Clock = clk })
	c := session(t, addr)
	for range 5000 {
		c.send(jute.OpDelete, &jute.PathVersion{Path: heldPath})
	}
	c.must(jute.OpPing, nil)
	reportAll(s, clk)
	if got := s.Touches().All(); len(got) != 0 {
		t.Error("a silent session was renewed:", got)
	}
}

// A client overflows its queue into the shared buffer and then freezes. Working off that backlog
// does not renew its session.
func TestClientFreezesWithManyRequests(t *testing.T) {
	const requests, size = 60, 100_000
	clk, permit := &bootClock{at: time.Hour}, make(chan struct{})
	b := newBlockingBackend(t, func(*statepb.Command) <-chan struct{} { return permit })
	s, addr := serve(t, b, func(c *zkcompat.Config) { c.Clock, c.MaxBorrowed = clk, requests*size*2/3 })
	for round := range int64(5) { // the shared buffer fits only two clients
		c := session(t, addr)
		for range requests {
			c.send(jute.OpSetData, &jute.SetDataRequest{Path: heldPath, Data: make([]byte, size)})
		}
		awaitReceived(t, s, (round+1)*requests)
		if round < 2 { // frees the buffer by disconnecting instead of by responses
			_ = c.nc.Close()
			testtool.Eventually(t, time.Minute, func() error {
				if s.Stats().Connections > 0 {
					return errors.New("the connection has not ended")
				}
				return nil
			})
			continue
		}
		reportAll(s, clk)
		for range requests {
			permit <- struct{}{}
			c.next()
		}
		if got := s.Touches().All(); len(got) != 0 {
			t.Fatal("a client that has frozen keeps its session:", got)
		}
	}
}

// One client cannot exhaust the shared buffer and so block another's pings.
func TestOneClientDoesNotBorrowAll(t *testing.T) {
	const requests, size = 20, 1000
	s, addr := serve(t, holdingBackend(t), func(c *zkcompat.Config) {
		c.Clock, c.MaxQueuedBytes, c.MaxBorrowed = &bootClock{at: time.Hour}, 1, requests*size
	})
	request := &jute.SetDataRequest{Path: heldPath, Data: make([]byte, size)}
	greedy, other := session(t, addr), session(t, addr)
	for range requests {
		greedy.send(jute.OpSetData, request)
	}
	awaitReceived(t, s, requests/3)
	for range requests / 3 {
		other.send(jute.OpSetData, request)
	}
	other.must(jute.OpPing, nil)
}

// MaxPending bounds queued requests across connections. Eviction picks backlogs that are both large
// and old.
func TestPendingRequestsAreBounded(t *testing.T) {
	const size, limit, flooders = 10_000, 100_000, 12
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, holdingBackend(t), func(c *zkcompat.Config) { c.Clock, c.MaxPending = clk, limit })
	hold := func(c *rawClient, bytes int) {
		c.send(jute.OpSetData, &jute.SetDataRequest{Path: heldPath, Data: make([]byte, bytes)})
		c.must(jute.OpPing, nil) // once this returns, the request is queued
		clk.add(10 * time.Millisecond)
	}
	oldSmall, large := session(t, addr), session(t, addr)
	hold(oldSmall, 1)
	all := []*rawClient{oldSmall, large}
	for range flooders {
		all = append(all, session(t, addr))
		hold(all[len(all)-1], size)
	}
	hold(large, 5*size)
	if got := s.Pending(); got > limit || got < limit-2*size {
		t.Errorf("%d bytes are pending, limit %d", got, limit)
	}
	oldSmall.must(jute.OpPing, nil)
	if closed, _ := all[2].closed(time.Minute); !closed {
		t.Error("the oldest large backlog was not evicted")
	}
	for _, c := range all {
		_ = c.nc.Close()
	}
	session(t, addr).call(jute.OpExists, &jute.PathWatch{Path: "/"})
	testtool.Eventually(t, time.Minute, func() error {
		if got := s.Pending(); got != 0 {
			return fmt.Errorf("%d bytes are still accounted for finished requests", got)
		}
		return nil
	})
}

// A full queue hides whether the client is alive. Its session is not renewed, and it is
// disconnected early enough to resume the session.
func TestFullQueueRenewsNoSession(t *testing.T) {
	const timeout = 300 * time.Millisecond
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, holdingBackend(t), func(c *zkcompat.Config) { c.Clock, c.MaxQueuedBytes, c.MaxBorrowed, c.MinTimeout = clk, 1, 1, timeout })
	c := connect(t, addr, jute.ConnectRequest{TimeoutMs: int32(timeout.Milliseconds())})
	for range 2 {
		c.send(jute.OpDelete, &jute.PathVersion{Path: heldPath})
	}
	awaitReceived(t, s, 2)
	reportAll(s, clk)
	if got := s.Touches().All(); len(got) != 0 {
		t.Fatal("the session was renewed without client activity:", got)
	}
	clk.add(timeout * 2 / 3)
	if closed, got := c.closed(time.Minute); !closed || len(got) > 0 {
		t.Fatalf("closed %v, answered %v", closed, got)
	}
	if again := connect(t, addr, jute.ConnectRequest{SessionID: c.resp.SessionID, Password: c.resp.Password}); again.resp.SessionID != c.resp.SessionID {
		t.Errorf("the session was not resumed: %+v", again.resp)
	}
}

// trickle is a listener whose connections write one byte of a large response per value on permits.
type trickle struct {
	net.Listener
	permits chan struct{}
}

type trickleConn struct {
	net.Conn
	permits chan struct{}
}

func (l trickle) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return trickleConn{nc, l.permits}, err
}

func (c trickleConn) Write(b []byte) (int, error) {
	if len(b) > 1000 {
		if _, slow := <-c.permits; slow {
			b = b[:1]
		}
	}
	return c.Conn.Write(b)
}

// A slow client's pings are not read while its responses back up, so write progress renews its session.
func TestSlowClientKeepsItsSession(t *testing.T) {
	clk, permits := &bootClock{at: time.Hour}, make(chan struct{})
	defer close(permits)
	s, addr := serveThrough(t, newBackend(t), func(c *zkcompat.Config) { c.Clock, c.MaxOutput, c.TakeTimeout = clk, 1000, time.Hour },
		func(l net.Listener) net.Listener { return trickle{l, permits} })
	c := session(t, addr)
	c.create("/large", strings.Repeat("x", 900_000), 0)
	c.send(jute.OpGetData, &jute.PathWatch{Path: "/large"})
	permits <- struct{}{}
	c.sendXid(jute.XidPing, jute.OpPing, nil)
	awaitReceived(t, s, 3)
	reportAll(s, clk)
	testtool.Eventually(t, time.Minute, func() error {
		permits <- struct{}{}
		if len(s.Touches().All()) == 0 {
			return errors.New("the session is missing from the touch report")
		}
		return nil
	})
}

// The timeout counts from a client's last request, also when its connection ends before the next report.
func TestLastRequestOfAConnectionRenewsItsSession(t *testing.T) {
	for name, c := range map[string]struct {
		reported     bool          // before the connection ends
		later        time.Duration // delay until the next report
		wantSessions int           // expected sessions in that report
	}{
		"not reported yet":        {false, time.Millisecond, 1},
		"reported already":        {true, time.Millisecond, 0},
		"the node is partitioned": {false, time.Minute, 0}, // a stale touch would keep a dead client's locks
	} {
		t.Run(name, func(t *testing.T) {
			clk := &bootClock{at: time.Hour}
			s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.Clock = clk })
			client := session(t, addr)
			reportAll(s, clk)
			client.must(jute.OpExists, &jute.PathWatch{Path: "/"})
			if c.reported {
				reportAll(s, clk)
			}
			_ = client.nc.Close()
			testtool.Eventually(t, time.Minute, func() error {
				if s.Stats().Connections > 0 {
					return errors.New("the connection has not ended")
				}
				return nil
			})
			clk.add(c.later)
			for range 2 { // the first may be lost
				if got := s.Touches().All(); len(got) != c.wantSessions {
					t.Fatalf("a report names %v, want %d sessions", got, c.wantSessions)
				}
			}
			reportAll(s, clk)
			if got := s.Touches().All(); len(got) != 0 {
				t.Error("the session was reported again after the acknowledgement:", got)
			}
		})
	}
}

// A large request may wait for queue space behind small ones. Progress on those renews the session.
func TestQueueThatMovesRenewsItsSession(t *testing.T) {
	const small, queueBytes = 5000, 900_000
	clk, permit := &bootClock{at: time.Hour}, make(chan struct{}, 1)
	b := newBlockingBackend(t, func(*statepb.Command) <-chan struct{} { return permit })
	s, addr := serve(t, b, func(c *zkcompat.Config) { c.Clock, c.MaxQueuedBytes, c.MaxBorrowed = clk, queueBytes, 1 })
	c := session(t, addr)
	for range small {
		c.send(jute.OpDelete, &jute.PathVersion{Path: heldPath})
	}
	c.send(jute.OpSetData, &jute.SetDataRequest{Path: "/large", Data: make([]byte, queueBytes)})
	awaitReceived(t, s, small+1)
	reportAll(s, clk)
	answerOne := func() {
		permit <- struct{}{}
		c.next()
	}
	testtool.Eventually(t, time.Minute, func() error {
		if answerOne(); len(s.Touches().All()) == 0 {
			return errors.New("the session is missing from the touch report")
		}
		return nil
	})
	for range 8 { // stays connected for two session timeouts
		clk.add(time.Duration(c.resp.TimeoutMs) * time.Millisecond / 4)
		answerOne()
	}
}

// awaitResponses waits until that many responses are built, though possibly not yet written.
func awaitResponses(t *testing.T, s *zkcompat.Server, responses int64) {
	t.Helper()
	testtool.Eventually(t, time.Minute, func() error {
		if got := s.Stats().Sent; got < responses {
			return fmt.Errorf("%d of %d responses were built", got, responses)
		}
		return nil
	})
}

// If the Raft leader takes longer than lease.AnswersFor to acknowledge touch reports, a response
// waits for a report that was sent after it was built.
func TestSlowTouchAcknowledgements(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.IgnoreLeaderContact, c.Clock = false, clk })
	short, long := connect(t, addr, jute.ConnectRequest{TimeoutMs: 6000}), connect(t, addr, jute.ConnectRequest{TimeoutMs: 30_000})
	before := s.Touches()
	clk.add(lease.AnswersFor + time.Millisecond)
	short.sendXid(jute.XidPing, jute.OpPing, nil)
	long.sendXid(jute.XidPing, jute.OpPing, nil)
	awaitResponses(t, s, 2)
	s.AckTouches(before)
	clk.add(2 * time.Second)
	if closed, got := short.closed(time.Minute); !closed || len(got) > 0 {
		t.Fatalf("the ping was never reported to the leader: closed %v, received %v", closed, got)
	}
	answered := make(chan error, 1)
	go func() {
		_, err := long.tryNext(time.Minute)
		answered <- err
	}()
	testtool.Eventually(t, time.Minute, func() error {
		r := s.Touches()
		clk.add(lease.AnswersFor + time.Millisecond)
		s.AckTouches(r)
		if len(answered) == 0 {
			return errors.New("the response is still withheld")
		}
		return nil
	})
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
}

// Responses withheld for the Raft leader's acknowledgement do not mark their client as slow.
func TestWithheldResponsesDoNotEvictTheirClient(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.IgnoreLeaderContact, c.Clock, c.MaxUnsent = false, clk, 10_000 })
	modest, greedy := connect(t, addr, jute.ConnectRequest{TimeoutMs: 30_000}), connect(t, addr, jute.ConnectRequest{TimeoutMs: 30_000})
	greedy.create("/large", strings.Repeat("x", 100_000), 0)
	clk.add(time.Second)
	modest.sendXid(jute.XidPing, jute.OpPing, nil)
	awaitResponses(t, s, 2)
	clk.add(2 * time.Second)
	greedy.send(jute.OpGetData, &jute.PathWatch{Path: "/large"})
	if closed, _ := greedy.closed(time.Minute); !closed {
		t.Fatal("withheld responses are unbounded")
	}
	s.AckTouches(s.Touches())
	if m := modest.next(); m.Xid != jute.XidPing {
		t.Fatal(m)
	}
}

// After a pause, a report carries the age of each session's last activity. Both the node and the
// leader count the timeout from that time.
func TestReportAfterAPauseHasAges(t *testing.T) {
	const timeout, pause = 21 * time.Second, 5 * time.Second
	clk := &bootClock{at: time.Hour}
	s, addr := serve(t, newBackend(t), func(c *zkcompat.Config) { c.IgnoreLeaderContact, c.Clock = false, clk })
	c := connect(t, addr, jute.ConnectRequest{TimeoutMs: int32(timeout.Milliseconds())})
	clk.add(pause)
	r := s.Touches()
	if len(r.Sessions) != 0 || r.Earlier[id.SessionID(c.resp.SessionID)] != pause {
		t.Fatalf("%+v", r)
	}
	s.AckTouches(r)
	for range 2 {
		clk.add(pause)
		s.AckTouches(s.Touches())
	}
	c.sendXid(jute.XidPing, jute.OpPing, nil)
	awaitReceived(t, s, 1)
	clk.add(timeout - 3*pause)
	s.AckTouches(s.Touches())
	closed, got := c.closed(20 * time.Second)
	if !closed || len(got) > 0 {
		t.Fatalf("a late ping that was not reported within the timeout: closed %v, answered %v", closed, got)
	}
}
