package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// sessions is the part of the znodes workload that checks ephemeral znodes and watches, under the
// same root.
type sessions struct{ *load }

func (ss sessions) start() {
	ss.writers.wg.Go(ss.holdEphemerals)
	ss.writers.wg.Go(func() { ss.each(ss.touchRoot) })
	ss.writers.wg.Go(func() { ss.each(ss.watchRoot) })
}

// each repeatedly calls use with a new session until the writers stop.
func (ss sessions) each(use func(s *session, number int)) {
	for i := 0; clock.Sleep(ss.writers.ctx, ss.paced(20)); i++ {
		if s, err := ss.dialZooKeeper(); err == nil {
			use(s, i)
			s.Close()
		}
	}
}

const (
	ephemeralName   = "ephemeral-"
	ephemeralWrites = 10
)

// holdEphemerals (C11) creates a sequential ephemeral znode per session, and checks that the
// sequence numbers increase (C9).
func (ss sessions) holdEphemerals() {
	last := ""
	ss.each(func(s *session, number int) {
		asked := time.Now()
		path, err := s.Create(ss.znodeRoot()+"/"+ephemeralName, nil, zk.FlagEphemeral|zk.FlagSequence, zk.WorldACL(zk.PermAll))
		if err != nil {
			return
		}
		if path <= last {
			ss.ledger.fault(check.Fault{Rule: "sequence went back", What: fmt.Sprintf("%s was created after %s", path, last)})
		}
		last = path
		ss.holdEphemeral(s, path, asked, number%2 == 1)
	})
}

// holdEphemeral checks that an ephemeral znode exists while its session can write. If dies is set,
// it then simulates a client crash and checks that the session does not expire early. lastContact is when
// the last successful request was sent.
func (ss sessions) holdEphemeral(s *session, path string, lastContact time.Time, dies bool) {
	owner, timeout := s.SessionID(), time.Duration(s.timeoutMs.Load())*time.Millisecond
	for i := 0; i < ephemeralWrites && s.SessionID() == owner && clock.Sleep(ss.writers.ctx, ss.paced(40)); i++ {
		asked := time.Now()
		switch _, err := s.Set(path, nil, -1); {
		case s.SessionID() != owner:
		case err == nil:
			lastContact = asked
		case errors.Is(err, zk.ErrNoNode):
			ss.ledger.fault(check.Fault{
				Rule: "ephemeral lost",
				What: fmt.Sprintf("%s was deleted although its session %#x is alive", path, owner),
			})
			return
		}
	}
	// A session that was replaced above has expired, so it is checked like one that dies on purpose.
	if !dies && s.SessionID() == owner {
		return
	}
	s.dead.Store(true)
	s.Close()
	// Clients rely on only two thirds of the timeout, because a ZooKeeper leader learns of activity
	// at its followers with a delay.
	if ss.goesBefore(path, lastContact.Add(timeout*2/3)) {
		ss.ledger.fault(check.Fault{
			Rule: "session ended early",
			What: fmt.Sprintf("session %#x has a timeout of %v, and %s was gone %v after it had written",
				owner, timeout, path, time.Since(lastContact).Round(time.Millisecond)),
		})
	}
}

// goesBefore reports whether a new session sees the znode disappear before limit.
func (ss sessions) goesBefore(path string, limit time.Time) bool {
	s, err := ss.dialZooKeeper()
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
		if !clock.Sleep(ss.writers.ctx, 200*time.Millisecond) {
			return false
		}
	}
}

// verifyEphemerals (C11) checks that all ephemeral znodes are deleted after their sessions end.
func (ss sessions) verifyEphemerals(ctx context.Context, s *session) []check.Fault {
	for begun := time.Now(); ; {
		names, _, err := s.Children(ss.znodeRoot())
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, ephemeralName) })
		switch {
		case err == nil && len(names) == 0:
			return nil
		case time.Since(begun) < ss.o.Patience && clock.Sleep(ctx, 100*time.Millisecond):
		case err != nil:
			return []check.Fault{{Rule: "unanswered", What: fmt.Sprintf("the children of %s: %v", ss.znodeRoot(), err)}}
		default:
			return []check.Fault{{
				Rule: "ephemeral stays",
				What: fmt.Sprintf("%v in %s have outlived their sessions", names, ss.znodeRoot()),
			}}
		}
	}
}

// touchRoot changes the znode that is watched.
func (ss sessions) touchRoot(s *session, _ int) {
	for clock.Sleep(ss.writers.ctx, ss.paced(40)) {
		_, _ = s.Set(ss.znodeRoot(), nil, -1) // the watcher sees whether it happened
	}
}

// watchRoot (C10) repeatedly sets a watch and checks that it fires if and only if the znode
// changes.
func (ss sessions) watchRoot(s *session, _ int) {
	for ss.watchOnce(s) {
		ss.ledger.countEvent()
	}
}

// watchOnce reads the znode until its watch has had an event. On a connection that has the watch,
// the event comes before any reply that shows the change.
//
// It returns whether the watch fired correctly. A session numbers its connections from 1: dialed is the
// latest, and rewatched the last on which the library restored its watches with SetWatches. first is the
// connection that set the watch, and on the latest that is known to have it. A read proves something only if
// it ran on that connection.
func (ss sessions) watchOnce(s *session) (fired bool) {
	first := max(1, s.dialed.Load()) // the first dial may be in progress
	_, armed, events, err := s.GetW(ss.znodeRoot())
	if err != nil || s.dialed.Load() != first {
		return false
	}
	for clock.Sleep(ss.writers.ctx, ss.paced(10)) {
		on, notified := max(first, s.rewatched.Load()), len(events) > 0
		if s.State() != zk.StateHasSession || s.dialed.Load() != on { // a read could overtake the library's SetWatches
			if notified {
				return (<-events).Err == nil
			}
			continue
		}
		_, now, err := s.Get(ss.znodeRoot())
		if err != nil {
			continue
		}
		var rule string
		switch changed := now.Version != armed.Version; {
		case s.dialed.Load() != on:
			return false // the read may have overtaken SetWatches
		case !changed && !notified:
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
		ss.ledger.fault(check.Fault{
			Rule: rule,
			What: fmt.Sprintf("the watch of session %#x on version %d of %s", s.SessionID(), armed.Version, ss.znodeRoot()),
		})
		return false
	}
	return false
}
