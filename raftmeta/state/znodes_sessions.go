package state

import (
	"bytes"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// brokerEphemeral is the reserved range of ephemeral owners of broker znodes. New session IDs never
// reach it, and imported ones have a timestamp where these owners have zeros.
const brokerEphemeral = int64(0x7b) << 56

// firstSession is the base of session IDs.
const firstSession = int64(1) << 56

func (s *znodesOwner) createSession(c *statepb.CreateSession) *statepb.Result {
	if len(c.Password) != 16 || c.TimeoutMs <= 0 {
		return s.refuse(statepb.Code_INVALID, "a session needs a password of 16 bytes and a timeout")
	}
	s.meta.NextSession++
	for s.hasSession(firstSession + s.meta.NextSession) { // imported from ZooKeeper
		s.meta.NextSession++
	}
	ses := &Session{ID: id.SessionID(firstSession + s.meta.NextSession), Password: c.Password, TimeoutMs: c.TimeoutMs,
		AttachEpoch: 1, Broker: id.BrokerID(c.Broker), Host: c.Host}
	s.sessions.put(keyU64(uint64(ses.ID)), ses)
	zx := s.zxid()
	s.changed(Change{Kind: SessionCreated, ZXID: zx, Session: ses.ID, Broker: ses.Broker})
	return &statepb.Result{Zxid: int64(zx), Value: int64(ses.ID), Epoch: ses.AttachEpoch}
}

func (s *znodesOwner) hasSession(session int64) bool {
	_, ok := s.sessions.get(keyU64(uint64(session)))
	return ok
}

// adoptSession implements Importer.AddSession.
func (s *znodesOwner) adoptSession(session id.SessionID, password []byte, timeoutMs int32) {
	s.sessions.put(keyU64(uint64(session)), &Session{
		ID:        session,
		Password:  password,
		TimeoutMs: timeoutMs,
		Broker:    id.NoBroker,
	})
}

// AwaitsClient reports whether the session was imported from ZooKeeper, and its client has yet to
// reconnect.
func (s *Session) AwaitsClient() bool { return s.AttachEpoch == 0 }

// attachSession moves a session to a new connection: writes of the old one are refused from here on.
func (s *znodesOwner) attachSession(c *statepb.AttachSession) *statepb.Result {
	old, ok := s.sessions.get(keyU64(uint64(c.Session)))
	if !ok {
		return s.refuse(statepb.Code_SESSION_EXPIRED, "session %#x does not exist", c.Session)
	}
	if !bytes.Equal(old.Password, c.Password) {
		return s.refuse(statepb.Code_NO_AUTH, "session %#x: wrong password", c.Session)
	}
	ses := *old
	ses.AttachEpoch++
	ses.Broker, ses.Host = id.BrokerID(c.Broker), c.Host
	if c.TimeoutMs > 0 { // the newest connection decides (SessionTrackerImpl.touchSession)
		ses.TimeoutMs = c.TimeoutMs
	}
	s.sessions.put(keyU64(uint64(ses.ID)), &ses)
	if ses.Host != old.Host {
		s.moveClaims(&ses, old.Host)
	}
	s.changed(Change{Kind: SessionAttached, ZXID: s.meta.ZXID, Session: ses.ID, Broker: ses.Broker})
	return &statepb.Result{Zxid: int64(s.meta.ZXID), Value: int64(ses.TimeoutMs), Epoch: ses.AttachEpoch}
}

// closeSession deletes a session and its ephemerals. It refuses if the client has reconnected since the close
// or the expiry was decided.
func (s *znodesOwner) closeSession(c *statepb.CloseSession, expired bool) *statepb.Result {
	ses, ok := s.sessions.get(keyU64(uint64(c.Session)))
	switch {
	case !ok:
		return s.refuse(statepb.Code_SESSION_EXPIRED, "session %#x does not exist", c.Session)
	case ses.AttachEpoch != c.AttachEpoch:
		return s.refuse(statepb.Code_SESSION_MOVED, "session %#x was attached again", c.Session)
	}
	zx := s.zxid()
	prefix := keyU64(uint64(ses.ID))
	var kept []owned
	if expired {
		kept = s.groupsOwner.oldLevelReservations(ses)
	}
	keys, _ := s.ephemerals.collect(prefix)
	for _, k := range keys {
		//plant:ephemeral-stays skip
		s.removeNode(k[len(prefix):], zx)
	}
	s.sessions.del(prefix)
	s.groupsOwner.reserve(kept)
	s.changed(Change{Kind: SessionEnded, ZXID: zx, Session: ses.ID, Broker: ses.Broker, Expired: expired})
	return &statepb.Result{Zxid: int64(zx)}
}

func (s *znodesOwner) expireSessions(c *statepb.ExpireSessions) *statepb.Result {
	res := &statepb.Result{}
	for _, one := range c.Sessions {
		res.Parts = append(res.Parts, s.closeSession(one, true))
	}
	res.Zxid = int64(s.meta.ZXID)
	return res
}

// raiseNextSession skips session IDs that clients may still hold.
func (s *znodesOwner) raiseNextSession(next int64) {
	s.meta.NextSession = max(s.meta.NextSession, next)
}
