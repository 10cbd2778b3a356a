package broker

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/broker/internal/auth"
	"github.com/barnabas-mq/barnabas/broker/internal/transport"
	"github.com/barnabas-mq/barnabas/broker/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/internal/tlsfiles"
)

// SASL is how clients of a listener say who they are.
type SASL struct {
	Mechanisms []string                 // of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI
	Passwords  map[string]string        // for PLAIN, by user. SCRAM's verifiers are in the metadata log.
	Lifetimes  map[string]time.Duration // connections.max.reauth.ms, by mechanism; without one a login lasts as long as its connection
	Tokens     *oauthbearer.Verifier    // for OAUTHBEARER
	Kerberos   *kerberos.Acceptor       // for GSSAPI
}

// lateForLogin says that a request was sent ahead, and that its turn has come after the end of the login. The connection ends, as Kafka's does, which reads
// the request only then.
func (c *call) lateForLogin() bool {
	if c.api.early || !c.login.Expired() {
		return false
	}
	c.closeReason = "the SASL session expired and the client did not re-authenticate; see connections.max.reauth.ms"
	return true
}

// loginWatch gives a client Config.LoginTimeout for each login. Only the writer uses it: the time begins when the client is answered, and an answer may
// wait long behind others.
type loginWatch struct {
	c       *conn
	awaited uint32           // the number of the login, from 1
	due     <-chan time.Time // nil: none is awaited
}

// await has the time for a login begin, unless it has.
func (w *loginWatch) await(login uint32) {
	if w.c.login != nil && login > w.awaited {
		w.awaited, w.due = login, time.After(w.c.srv.cfg.LoginTimeout)
	}
}

// missed says, when the time is over, that the connection has to end. The log has why.
func (w *loginWatch) missed() bool {
	c := w.c
	if c.login.Logins.Load() >= w.awaited {
		return false
	}
	client, _ := c.who()
	c.srv.cfg.Metrics.Refused("login")
	c.logClosed("login late", fmt.Sprintf("the client did not authenticate within %s", c.srv.cfg.LoginTimeout), client.ID, saslAuthenticateKey, 0)
	return true
}

// logRefusal logs a failed authentication at once, because the client may not wait for the response.
func (c *conn) logRefusal(client string, version int16) {
	c.logClosed("login refused", c.login.Failure(), client, saslAuthenticateKey, version)
}

// bareToken is an answer without a response around it.
type bareToken struct{ *kmsg.SASLAuthenticateResponse }

// readBare takes one token that no request is around.
func (c *conn) readBare(ctx context.Context, in io.Reader) error {
	_ = c.sock.Conn.SetReadDeadline(time.Now().Add(c.srv.cfg.FrameTimeout))
	var size [4]byte
	if _, err := io.ReadFull(in, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > transport.SmallFrame {
		return transport.Refuse("login", "invalid SASL token size of %d bytes", n)
	}
	token := make([]byte, n)
	if _, err := io.ReadFull(in, token); err != nil {
		return err
	}
	sl, err := c.takeBare(ctx, token)
	if err != nil || sl.call == nil {
		return err
	}
	return c.enqueue(ctx, sl)
}

// takeBare returns the answer to a token, or nothing where there is none.
func (c *conn) takeBare(ctx context.Context, token []byte) (slot, error) {
	mechanism := c.login.Mechanism
	answer, err := c.login.Step(ctx, c.srv.deps.Views.View(), token)
	if err != nil {
		c.login.Refusal = fmt.Sprintf("authentication failed: %v", err)
		c.logRefusal("", 0)
		c.srv.delayAuthFailure(ctx)
		return slot{}, transport.Refuse("login", "%s", c.login.Refusal) // such clients take the end for an answer
	}
	if c.login.Mechanism == "" && mechanism == auth.GSSAPI {
		return slot{}, nil // the client has the last word
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = answer
	cl := &call{api: c.srv.apis[saslAuthenticateKey], arrived: time.Now(), lent: transport.Loan{Pool: c.srv.unsent}}
	return slot{call: cl, turn: turn{run: func(context.Context) kmsg.Response { return bareToken{resp} }}}, nil
}

// handshake agrees on keys, if the connection has any. Who fails is told by TLS itself, and the log says why.
func (c *conn) handshake(ctx context.Context) error {
	secure, ok := c.sock.Conn.(tlsfiles.Conn)
	if !ok {
		return nil
	}
	_ = c.sock.Wire.SetReadDeadline(time.Now().Add(c.srv.cfg.FrameTimeout))
	err := secure.HandshakeContext(ctx)
	if shown := secure.ConnectionState().PeerCertificates; err == nil && len(shown) > 0 && c.login == nil {
		c.certified, err = authorizer.Certified(shown[0], c.names)
	}
	if err == nil || ctx.Err() != nil || errors.Is(err, io.EOF) {
		return err
	}
	why := err.Error()
	if notTLS := (tls.RecordHeaderError{}); errors.As(err, &notTLS) {
		why = "the client is not using TLS; set security.protocol=SSL or SASL_SSL on the client"
	}
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, lineKind{host: c.host, why: "tls"}, time.Now(), "TLS handshake failed", "error", why, "address", c.addr, "listener", c.listener)
	return transport.Refuse("tls", "%s", why)
}

// who is all that the rights of a request depend on.
func (c *call) who() acl.Client { return acl.Client{Principal: c.principal, Host: c.host} }

// principal is who sends requests, as access control lists name him. Only the reader calls it.
func (c *conn) principal() string {
	switch {
	case c.login != nil:
		return "User:" + c.login.User
	case c.certified != "":
		return "User:" + c.certified
	}
	return authorizer.Anonymous
}

// delegates says whether a client may ask for delegation tokens. Only the reader calls it.
func (c *conn) delegates() bool {
	if c.login != nil {
		return !c.login.ByToken
	}
	return c.certified != ""
}
