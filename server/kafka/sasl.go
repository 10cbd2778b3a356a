package kafka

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

	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// SASL is a listener's authentication configuration.
type SASL struct {
	Mechanisms []string                 // of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI
	Passwords  map[string]string        // for PLAIN, by user. SCRAM's verifiers are in the metadata log.
	Lifetimes  map[string]time.Duration // connections.max.reauth.ms, by mechanism; unlimited if absent
	Tokens     *oauthbearer.Verifier    // for OAUTHBEARER
	Kerberos   *kerberos.Acceptor       // for GSSAPI
}

// lateForLogin reports whether the SASL session expired while the request was queued, and if so
// marks the connection for closing. Kafka does the same, as it would only read the request now.
func (c *call) lateForLogin() bool {
	if c.api.early || !c.login.Expired() {
		return false
	}
	c.closeReason = "the SASL session expired and the client did not re-authenticate; see connections.max.reauth.ms"
	return true
}

// awaitsLogin reports whether the listener requires SASL and the client has not yet authenticated.
func (c *conn) awaitsLogin() bool { return c.login != nil && c.login.User == "" }

// loginWatch enforces Config.LoginTimeout on each authentication. The writer owns it, because the
// timeout starts with the handshake response, which may be queued behind others.
type loginWatch struct {
	c       *conn
	awaited uint32           // sequence number of the authentication, from 1
	due     <-chan time.Time // nil until the first await
}

// await starts the timeout for the given authentication, unless it has already started.
func (w *loginWatch) await(login uint32) {
	if w.c.login != nil && login > w.awaited {
		w.awaited, w.due = login, time.After(w.c.srv.cfg.LoginTimeout)
	}
}

// missed is called when the timeout fires. If authentication is incomplete, it logs that and
// returns true.
func (w *loginWatch) missed() bool {
	c := w.c
	if c.login.Logins.Load() >= w.awaited {
		return false
	}
	client, _ := c.who()
	c.srv.cfg.Metrics.Refused("login")
	c.logClosed("login late",
		fmt.Sprintf("the client did not authenticate within %s", c.srv.cfg.LoginTimeout), client.ID, saslAuthenticateKey, 0)
	return true
}

// logRefusal logs a failed authentication at once, because the client may not wait for the response.
func (c *conn) logRefusal(client string, version int16) {
	c.logClosed("login refused", c.login.Failure(), client, saslAuthenticateKey, version)
}

// bareToken is a SASL token that is sent without a response header.
type bareToken struct{ *kmsg.SASLAuthenticateResponse }

// readBare reads and handles a length-prefixed SASL token, as sent after SaslHandshake v0.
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

// takeBare processes a raw SASL token. It returns an empty slot if no reply is due.
func (c *conn) takeBare(ctx context.Context, token []byte) (slot, error) {
	mechanism := c.login.Mechanism
	answer, err := c.login.Step(ctx, c.srv.deps.Views.View(), token)
	if err != nil {
		c.login.Refusal = fmt.Sprintf("authentication failed: %v", err)
		c.logRefusal("", 0)
		c.srv.delayAuthFailure(ctx)
		return slot{}, transport.Refuse("login", "%s", c.login.Refusal) // a disconnect is the only error signal
	}
	// Step clears Mechanism when the exchange has succeeded.
	if c.login.Mechanism == "" && mechanism == auth.GSSAPI {
		return slot{}, nil // GSSAPI ends with a client message
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = answer
	cl := &call{api: c.srv.apis[saslAuthenticateKey], arrived: time.Now(), lent: transport.Loan{Pool: c.srv.unsent}}
	return slot{call: cl, turn: turn{run: func(context.Context) kmsg.Response { return bareToken{resp} }}}, nil
}

// handshake performs the TLS handshake, if any, and maps the client certificate to a user. Failures
// are logged; TLS itself notifies the client.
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
	c.srv.lines.Log(c.srv.log, slog.LevelWarn, lineKind{host: c.host, why: "tls"}, time.Now(), "TLS handshake failed",
		"error", why, "address", c.addr, "listener", c.listener)
	return transport.Refuse("tls", "%s", why)
}

// who returns the identity by which the request is authorized.
func (c *call) who() acl.Client { return acl.Client{Principal: c.principal, Host: c.host} }

// principal returns the connection's ACL principal. Only the reader calls it.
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
