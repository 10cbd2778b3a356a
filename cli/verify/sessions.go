package verify

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// session is a client of ZooKeeper that counts its connections, and can die.
type session struct {
	*zk.Conn
	dialed    atomic.Int32
	rewatched atomic.Int32 // the last connection on which the library has set its watches again
	timeoutMs atomic.Int32 // as the server has granted it
	dead      atomic.Bool
}

func (r *Run) dialZooKeeper() (s *session, err error) {
	s = new(session)
	servers, _, _ := strings.Cut(r.o.ZooKeeper, "/")
	s.Conn, _, err = zk.Connect(strings.Split(servers, ","), znodeSession, zk.WithDialer(s.dial), zk.WithLogInfo(false), zk.WithLogger(quiet{}))
	return s, err
}

// quiet drops what the library says of brokers that die.
type quiet struct{}

func (quiet) Printf(string, ...any) {}

func (s *session) dial(network, address string, limit time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, limit)
	if err != nil {
		return nil, err
	}
	return &wire{Conn: conn, of: s, number: s.dialed.Add(1)}, nil
}

// wire is a connection of a session. It notes what the library does not tell.
type wire struct {
	net.Conn
	of     *session
	number int32
	first  []byte // bytes that the server has sent
}

func (w *wire) Write(frame []byte) (int, error) {
	if w.of.dead.Load() {
		return 0, net.ErrClosed
	}
	const setWatches = 101
	if len(frame) >= 12 && binary.BigEndian.Uint32(frame[4:]) != 0 && binary.BigEndian.Uint32(frame[8:]) == setWatches { // a connect request has no xid
		w.of.rewatched.Store(w.number)
	}
	return w.Conn.Write(frame)
}

func (w *wire) Read(p []byte) (int, error) {
	const head = 12 // length, version, timeout
	n, err := w.Conn.Read(p)
	if len(w.first) < head {
		if w.first = append(w.first, p[:n]...); len(w.first) >= head {
			w.of.timeoutMs.Store(int32(binary.BigEndian.Uint32(w.first[8:])))
		}
	}
	return n, err
}

// sessions gives one session after the other to use, until the writers end.
func (r *Run) sessions(use func(s *session, number int)) {
	for i := 0; pause(r.writers.ctx, r.paced(20)); i++ {
		if s, err := r.dialZooKeeper(); err == nil {
			use(s, i)
			s.Close()
		}
	}
}

const (
	ephemeralName   = "ephemeral-"
	ephemeralWrites = 10
)

// holdEphemerals (C11) has each session make an ephemeral node. Their names are sequential, so they rise (C9).
func (r *Run) holdEphemerals() {
	last := ""
	r.sessions(func(s *session, number int) {
		asked := time.Now()
		path, err := s.Create(r.znodeRoot()+"/"+ephemeralName, nil, zk.FlagEphemeral|zk.FlagSequence, zk.WorldACL(zk.PermAll))
		if err != nil {
			return
		}
		if path <= last {
			r.ledger.fault(check.Fault{Rule: "sequence went back", What: fmt.Sprintf("%s was made after %s", path, last)})
		}
		last = path
		r.holdEphemeral(s, path, asked, number%2 == 1)
	})
}

// holdEphemeral writes to a node, which is there as long as its session can write. The client may die in the end, without a word.
func (r *Run) holdEphemeral(s *session, path string, heard time.Time, dies bool) {
	owner, timeout := s.SessionID(), time.Duration(s.timeoutMs.Load())*time.Millisecond
	for i := 0; i < ephemeralWrites && s.SessionID() == owner && pause(r.writers.ctx, r.paced(40)); i++ {
		asked := time.Now()
		switch _, err := s.Set(path, nil, -1); {
		case s.SessionID() != owner:
		case err == nil:
			heard = asked
		case errors.Is(err, zk.ErrNoNode):
			r.ledger.fault(check.Fault{Rule: "ephemeral lost", What: fmt.Sprintf("%s is gone, and its session %#x lives", path, owner)})
			return
		}
	}
	if !dies && s.SessionID() == owner {
		return
	}
	s.dead.Store(true)
	s.Close()
	// Clients rely on two thirds of the timeout. A ZooKeeper's leader hears late of what its followers have heard.
	if r.goesBefore(path, heard.Add(timeout*2/3)) {
		r.ledger.fault(check.Fault{Rule: "session ended early", What: fmt.Sprintf("session %#x has a timeout of %v, and %s was gone %v after it had written",
			owner, timeout, path, time.Since(heard).Round(time.Millisecond))})
	}
}

// goesBefore says whether a new session sees that a znode is gone, before a time.
func (r *Run) goesBefore(path string, limit time.Time) bool {
	s, err := r.dialZooKeeper()
	if err != nil {
		return false
	}
	defer s.Close()
	for {
		there, _, err := s.Exists(path)
		if time.Now().After(limit) {
			return false
		}
		if err == nil && !there {
			return true
		}
		if !pause(r.writers.ctx, 200*time.Millisecond) {
			return false
		}
	}
}

// judgeEphemerals (C11): their sessions are over, so all of them go.
func (r *Run) judgeEphemerals(ctx context.Context, s *session) []check.Fault {
	for begun := time.Now(); ; {
		names, _, err := s.Children(r.znodeRoot())
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, ephemeralName) })
		switch {
		case err == nil && len(names) == 0:
			return nil
		case time.Since(begun) < r.o.Patience && pause(ctx, 100*time.Millisecond):
		case err != nil:
			return []check.Fault{{Rule: "unanswered", What: fmt.Sprintf("the children of %s: %v", r.znodeRoot(), err)}}
		default:
			return []check.Fault{{Rule: "ephemeral stays", What: fmt.Sprintf("%v in %s have outlived their sessions", names, r.znodeRoot())}}
		}
	}
}

// touchRoot changes the znode that is watched.
func (r *Run) touchRoot(s *session, _ int) {
	for pause(r.writers.ctx, r.paced(40)) {
		_, _ = s.Set(r.znodeRoot(), nil, -1) // the watcher sees whether it happened
	}
}

// watchRoot (C10) sets one watch after the other. Each has an event when the znode has changed, and only then.
func (r *Run) watchRoot(s *session, _ int) {
	for r.watchOnce(s) {
		r.ledger.heard()
	}
}

// watchOnce reads the znode until its watch has had an event. On a connection that has the watch, the event comes before any reply that shows the change.
func (r *Run) watchOnce(s *session) (heard bool) {
	first := max(1, s.dialed.Load()) // the first connection may be on its way
	_, armed, events, err := s.GetW(r.znodeRoot())
	if err != nil || s.dialed.Load() != first {
		return false
	}
	for pause(r.writers.ctx, r.paced(10)) {
		on, told := max(first, s.rewatched.Load()), len(events) > 0
		if s.State() != zk.StateHasSession || s.dialed.Load() != on { // a read would overtake the watches, which the library sets again
			if told {
				return (<-events).Err == nil
			}
			continue
		}
		_, now, err := s.Get(r.znodeRoot())
		if err != nil {
			continue
		}
		var rule string
		switch changed := now.Version != armed.Version; {
		case s.dialed.Load() != on:
			return false // it may have overtaken them
		case !changed && !told:
			continue
		case !changed:
			rule = "event without a change"
		case len(events) > 0:
			return true
		case on == first:
			rule = "change before its event"
		default:
			rule = "event lost"
		}
		r.ledger.fault(check.Fault{Rule: rule, What: fmt.Sprintf("the watch of session %#x on version %d of %s", s.SessionID(), armed.Version, r.znodeRoot())})
		return false
	}
	return false
}
