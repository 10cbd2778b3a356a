package zkcompat

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Caller identifies the session behind a request. A session is attached to one connection at a time.
// AttachEpoch increases with each reconnection,
// so that requests from the session's earlier connections are rejected.
type Caller struct {
	Session     id.SessionID
	AttachEpoch uint64
}

func (c Caller) origin() *statepb.Origin {
	return &statepb.Origin{Session: int64(c.Session), AttachEpoch: c.AttachEpoch}
}

// Session is the result of opening or resuming a session.
type Session struct {
	Caller
	Password []byte
	Timeout  time.Duration
	Index    id.Index // must be applied locally before the connect response is sent
}

// ErrSessionGone means that a session does not exist, or its password differs.
var ErrSessionGone = errors.New("zkcompat: unknown session or wrong session password")

// OpenSession creates a session for the client at host. The password is 16 random bytes, unless it is derived.
func (b *Backend) OpenSession(ctx context.Context, timeout time.Duration, host string) (Session, error) {
	s := Session{Password: make([]byte, 16), Timeout: timeout}
	_, _ = rand.Read(s.Password)   // never fails (crypto/rand)
	stored := verifier(s.Password) // what the metadata keeps to check the password
	derived := b.derivesPassword()
	if derived {
		stored = []byte(jute.DerivedPasswordMarker)
	}
	r, err := b.propose(ctx, &statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{
		TimeoutMs: int32(timeout.Milliseconds()), Password: stored, Broker: int32(b.cfg.Broker()), Host: host}}})
	switch {
	case err != nil:
		return Session{}, err
	case r.Code != statepb.Code_OK:
		return Session{}, fmt.Errorf("zkcompat: cannot create a session: %v: %s", r.Code, r.Text)
	}
	s.Session, s.AttachEpoch, s.Index = id.SessionID(r.Value), r.Epoch, id.Index(r.Index)
	if derived {
		s.Password = jute.DerivedPassword(r.Value)
	}
	return s, nil
}

// AttachSession moves a live session to a new connection from host, with the newly negotiated timeout.
func (b *Backend) AttachSession(
	ctx context.Context,
	sid id.SessionID,
	password []byte,
	timeout time.Duration,
	host string,
) (Session, error) {
	attach := func(credential []byte) (*statepb.Result, error) {
		return b.propose(ctx, &statepb.Command{
			Body: &statepb.Command_AttachSession{
				AttachSession: &statepb.AttachSession{
					Session:   int64(sid),
					Password:  credential,
					TimeoutMs: int32(timeout.Milliseconds()),
					Broker:    int32(b.cfg.Broker()),
					Host:      host,
				},
			},
		})
	}
	first := credential(b.cfg.Views.View(), sid, password)
	r, err := attach(first)
	second := credential(b.cfg.Views.View(), sid, password) // it differs if the local view lacked the session at first
	if err == nil && r.Code == statepb.Code_NO_AUTH && !bytes.Equal(first, second) {
		r, err = attach(second)
	}
	switch {
	case err != nil:
		return Session{}, err
	case r.Code == statepb.Code_SESSION_EXPIRED, r.Code == statepb.Code_NO_AUTH:
		return Session{}, ErrSessionGone
	case r.Code != statepb.Code_OK:
		return Session{}, fmt.Errorf("zkcompat: cannot resume session 0x%x: %v: %s", uint64(sid), r.Code, r.Text)
	}
	return Session{Session: sid, AttachEpoch: r.Epoch, Password: password,
		Timeout: time.Duration(r.Value) * time.Millisecond, Index: id.Index(r.Index)}, nil
}

// CloseSession ends a session and deletes its ephemeral znodes.
func (b *Backend) CloseSession(ctx context.Context, c Caller) (Result, error) {
	r, err := b.propose(ctx, &statepb.Command{Body: &statepb.Command_CloseSession{CloseSession: &statepb.CloseSession{
		Session: int64(c.Session), AttachEpoch: c.AttachEpoch}}})
	switch {
	case err != nil:
		return Result{}, err
	case r.Code == statepb.Code_SESSION_EXPIRED:
		return Result{Index: id.Index(r.Index)}, nil // already closed
	}
	return Result{Code: codeOf(r.Code), Index: id.Index(r.Index)}, nil
}
