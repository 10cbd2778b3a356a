package verify

import (
	"context"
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
	dialed atomic.Int32
	dead   atomic.Bool
}

func (r *Run) dialZooKeeper() (s *session, err error) {
	s = new(session)
	s.Conn, _, err = zk.Connect(strings.Split(r.o.ZooKeeper, ","), znodeSession, zk.WithDialer(s.dial), zk.WithLogInfo(false), zk.WithLogger(quiet{}))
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
	s.dialed.Add(1)
	return mortal{conn, &s.dead}, nil
}

// connection is the number of the one that has the session now; 0: none has.
func (s *session) connection() int32 {
	if s.State() != zk.StateHasSession {
		return 0
	}
	return s.dialed.Load()
}

// mortal is a connection of a client that may be dead.
type mortal struct {
	net.Conn
	dead *atomic.Bool
}

func (m mortal) Write(p []byte) (int, error) {
	if m.dead.Load() {
		return 0, net.ErrClosed
	}
	return m.Conn.Write(p)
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

// holdEphemeral (C11) makes an ephemeral node, which is there as long as its session can write. Every other client dies without a word.
func (r *Run) holdEphemeral(s *session, number int) {
	defer s.dead.Store(number%2 == 1)
	path := fmt.Sprint(r.znodeRoot(), "/", ephemeralName, number)
	if _, err := s.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
		return
	}
	owner := s.SessionID()
	for i := 0; i < ephemeralWrites && pause(r.writers.ctx, r.paced(40)); i++ {
		if _, err := s.Set(path, nil, -1); errors.Is(err, zk.ErrNoNode) && s.SessionID() == owner {
			r.ledger.fault(check.Fault{Rule: "ephemeral lost", What: fmt.Sprintf("%s is gone, and its session %#x lives", path, owner)})
			return
		}
	}
}

// judgeEphemerals (C11): their sessions are over, so all of them go.
func (r *Run) judgeEphemerals(ctx context.Context) []check.Fault {
	if r.o.ZooKeeper == "" {
		return nil
	}
	s, err := r.dialZooKeeper()
	if err != nil {
		return []check.Fault{{Rule: "unanswered", What: err.Error()}}
	}
	defer s.Close()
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

// watchRoot (C10) sets one watch after the other. Each has an event when the znode has changed, and only then. On one connection the event
// comes before any reply that shows the change.
func (r *Run) watchRoot(s *session, _ int) {
	for {
		dialed := max(1, s.dialed.Load()) // the first connection may be on its way
		_, armed, events, err := s.GetW(r.znodeRoot())
		if err != nil {
			return
		}
		fault := func(rule string) {
			r.ledger.fault(check.Fault{Rule: rule, What: fmt.Sprintf("the watch of session %#x on version %d of %s", s.SessionID(), armed.Version, r.znodeRoot())})
		}
		for changed := false; !changed; {
			on := s.connection()
			if !pause(r.writers.ctx, r.paced(10)) {
				return
			}
			// On a new connection the library sets its watches again, from the last zxid that it has seen. The answer to a read would race with that.
			if on == 0 || s.connection() != on {
				continue
			}
			told := len(events) > 0
			_, now, err := s.Get(r.znodeRoot())
			if changed = err == nil && now.Version != armed.Version; err == nil && told && !changed && s.dialed.Load() == dialed {
				fault("event without a change")
				return
			}
		}
		if len(events) == 0 && s.dialed.Load() == dialed {
			fault("change before its event")
			return
		}
		dialed = s.dialed.Load()
		select { // on a new connection the library may send reads before its watches
		case <-events:
			r.ledger.heard()
		case <-r.writers.ctx.Done():
			return
		case <-time.After(r.o.Patience):
			if s.dialed.Load() == dialed {
				fault("event lost")
			}
			return
		}
	}
}
