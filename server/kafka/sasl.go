package kafka

import (
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
)

// This file enforces the deadlines of a connection's SASL session (conn.login), which package auth implements. A login
// is one authentication, and a client may repeat it before its session expires (KIP-368). The exchange itself is in
// 17_sasl_handshake.go, 36_sasl_authenticate.go and sasl_bare.go.

// SASL is a listener's authentication configuration.
type SASL struct {
	Mechanisms []string                 // of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI
	Passwords  map[string]string        // for PLAIN, by user. SCRAM's verifiers are in the metadata log.
	Lifetimes  map[string]time.Duration // connections.max.reauth.ms, by mechanism; unlimited if absent
	Tokens     *oauthbearer.Verifier    // for OAUTHBEARER
	Kerberos   *kerberos.Acceptor       // for GSSAPI
}

// closeIfLoginExpired reports whether the SASL session expired while the request was queued, and if so
// marks the connection for closing. Kafka does the same, as it would only read the request now.
func (c *call) closeIfLoginExpired() bool {
	if c.api.early || !c.login.Expired() {
		return false
	}
	c.closeReason = "the SASL session expired and the client did not re-authenticate; see connections.max.reauth.ms"
	return true
}

// awaitsLogin reports whether the listener requires SASL and the client has not yet authenticated.
func (c *conn) awaitsLogin() bool { return c.login != nil && c.login.User == "" }

// loginWatch enforces Config.LoginTimeout on each authentication. The connection's writer goroutine owns it,
// because the timeout starts with the handshake response, which may be queued behind others.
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
