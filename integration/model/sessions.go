package main

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/jvmconsumer"
	"github.com/barnabas-mq/barnabas/internal/lease"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// zkClient is a machine with a ZooKeeper client, which keeps a session.
type zkClient struct {
	machine
	timeout time.Duration
	begun   func() // called for each new session

	session  id.SessionID  // 0: none
	attached uint64        // epoch of its connection
	at       *node         // nil: not connected
	tries    int           // connection attempts
	heard    time.Duration // send time of the last request that got a response
}

// client has an ephemeral node in its session, and a producer.
type client struct {
	zkClient
	producer
}

// attachment is the connected broker's state for a session.
type attachment struct {
	session id.SessionID
	epoch   uint64
	since   time.Duration
	heard   time.Duration
	timeout time.Duration
	lease   lease.Session
	waits   func() // cancels the pending coordinator request; nil if there is none
	tracker jvmconsumer.Tracker
	fired   id.ZXID // the version of the member list whose watch has fired, or 0
}

func (c *client) boot() {
	c.begun = c.create
	c.startClient()
	c.startProducer()
}

// startClient starts the process without a session and begins pinging.
func (c *zkClient) startClient() {
	c.start()
	c.session, c.at, c.tries = 0, nil, 0
	c.every(c.timeout/3, c.ping)
}

// ping keeps the session alive, and looks for another broker when this one does not answer.
func (c *zkClient) ping() {
	if c.at != nil && c.w.now-c.heard > c.timeout*2/3 {
		c.at = nil
	}
	if c.at == nil {
		c.connect()
		return
	}
	at, session, epoch, asked := c.at, c.session, c.attached, c.w.now
	c.ask(&at.machine, func(answer func(func())) {
		if at.pinged(session, epoch) {
			answer(func() {
				if c.at == at && c.session == session {
					c.heard = max(c.heard, asked)
				}
			})
		}
	})
}

// connect tries a broker, and the next one if there is no answer.
func (c *zkClient) connect() {
	c.tries++
	try, asked, to := c.tries, c.w.now, c.w.cluster[c.w.random.IntN(len(c.w.cluster))]
	session, timeout := c.session, c.timeout
	c.ask(&to.machine, func(answer func(func())) {
		to.attach(session, timeout, func(res *statepb.Result) {
			answer(func() {
				switch {
				case c.tries != try:
				case res.Code != statepb.Code_OK:
					c.w.logf("%s lost its session", c.name)
					c.session = 0
					c.connect()
				case c.session == 0:
					c.session, c.attached, c.at, c.heard = id.SessionID(res.Value), res.Epoch, to, asked
					c.begun()
				default:
					c.attached, c.at, c.heard = res.Epoch, to, asked
				}
			})
		})
	})
	c.after(c.timeout/10, func() {
		if c.at == nil && c.tries == try {
			c.connect()
		}
	})
}

// create creates the ephemeral znode. It retries, since that of an earlier session may still exist.
func (c *client) create() {
	at, session, made := c.at, c.session, false
	if at != nil {
		origin := &statepb.Origin{Session: int64(session), AttachEpoch: c.attached}
		c.ask(&at.machine, func(answer func(func())) {
			at.propose(&statepb.Command{Origin: origin, Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: "/" + c.name, Ephemeral: true}}}, func(res *statepb.Result) {
				if res != nil && res.Code == statepb.Code_OK {
					answer(func() { made = true })
				}
			})
		})
	}
	c.after(time.Second, func() {
		if !made && c.session == session {
			c.create()
		}
	})
}

// attach creates a session, or moves one to this broker.
func (n *node) attach(session id.SessionID, timeout time.Duration, done func(*statepb.Result)) {
	c := &statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{TimeoutMs: int32(timeout.Milliseconds()), Password: password, Broker: int32(n.number), Host: clientHost}}}
	if session != 0 {
		c = &statepb.Command{Body: &statepb.Command_AttachSession{AttachSession: &statepb.AttachSession{Session: int64(session), Password: password, Broker: int32(n.number), Host: clientHost}}}
	}
	asked := n.clock()
	n.propose(c, func(res *statepb.Result) {
		if res == nil {
			return
		}
		if res.Code == statepb.Code_OK {
			if session == 0 {
				session = id.SessionID(res.Value)
			}
			if row, ok := n.view.Session(session); ok && row.AttachEpoch == res.Epoch { // otherwise the session has ended or moved again
				n.sessions[session] = &attachment{session: session, epoch: res.Epoch, since: asked, heard: n.clock(), timeout: timeout, lease: lease.NewSession(timeout, asked)}
				n.fireMemberWatches()
			}
		}
		done(res)
	})
}

var password = make([]byte, 16)

// pinged reports whether to respond to a ping. That requires recently acknowledged reports of both
// the broker and the session, since the Raft leader could otherwise expire it.
func (n *node) pinged(session id.SessionID, epoch uint64) bool {
	a := n.sessions[session]
	if a == nil || a.epoch != epoch {
		return false
	}
	a.heard = n.clock()
	//plant:pings return true
	return n.clock()-max(n.answered, a.since) <= lease.AnswersFor && a.lease.Lasts(n.clock())
}

// heardSince returns the sessions active since at, for the next report.
func (n *node) heardSince(at time.Duration) (all []id.SessionID) {
	for s, a := range n.sessions {
		if a.heard >= at {
			all = append(all, s)
		}
	}
	slices.Sort(all)
	return all
}

// sessionsChanged drops the connections of sessions that have ended or moved.
func (n *node) sessionsChanged(v *state.View, changes []state.Change) {
	for _, c := range changes {
		if a := n.sessions[c.Session]; a != nil && (c.Kind == state.SessionEnded || c.Kind == state.SessionAttached) {
			if row, ok := v.Session(c.Session); !ok || row.AttachEpoch > a.epoch {
				delete(n.sessions, c.Session)
				if a.waits != nil {
					a.waits()
				}
			}
		}
	}
}
