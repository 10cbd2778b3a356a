package broker

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/broker/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// SASL is how clients of a listener say who they are.
type SASL struct {
	Mechanisms []string                 // of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI
	Passwords  map[string]string        // for PLAIN, by user. SCRAM's verifiers are in the metadata log.
	Lifetimes  map[string]time.Duration // connections.max.reauth.ms, by mechanism; without one a login lasts as long as its connection
	Tokens     *oauthbearer.Verifier    // for OAUTHBEARER
	Kerberos   *kerberos.Acceptor       // for GSSAPI
}

// gssapi is the mechanism of Kerberos.
const gssapi = "GSSAPI"

// scrams are SCRAM's mechanisms, by their numbers in Kafka's requests.
var scrams = map[int8]struct {
	name string
	hash func() hash.Hash
}{1: {"SCRAM-SHA-256", sha256.New}, 2: {"SCRAM-SHA-512", sha512.New}}

// login is what a connection to a listener with SASL has said of itself. Only its reader uses it, but for what is atomic.
//
// A client whose login does not last logs in again on the same connection (KIP-368), before the next request that it sends after that time.
type login struct {
	sasl      *SASL
	tokenKey  string        // see Delegation
	secret    func() []byte // see Config
	addr      string        // the client's
	mechanism string        // of the login that is under way; empty: none is
	bare      bool          // what follows are tokens without a request around them, as clients before Kafka 1.0 send
	scram     *scramLogin
	ticket    *kerberos.Login
	starts    int   // of SCRAM since the last login
	denied    error // why the token of OAUTHBEARER is no good, which the client has been told
	identity
	ends    atomic.Pointer[time.Time] // until, for others than the reader
	logins  atomic.Uint32             // how many have succeeded
	by      string                    // the mechanism that user logged in by
	tried   string                    // the user whose password the last login was for, if there is such a user
	refusal string                    // why the login was refused: nothing more is read, and the connection ends when its answers are written
}

// identity is who has logged in.
type identity struct {
	user    string    // empty: nobody yet
	until   time.Time // when he has to have logged in again; zero: never
	byToken bool      // by a delegation token
}

// open says that a login may begin.
func (l *login) open() bool { return l.user == "" || !l.until.IsZero() }

// begin agrees on a mechanism.
func (l *login) begin(mechanism string, version int16) bool {
	l.scram, l.ticket, l.denied, l.mechanism, l.tried, l.bare = nil, nil, nil, "", "", false
	if !slices.Contains(l.sasl.Mechanisms, mechanism) {
		return false
	}
	l.mechanism, l.bare = mechanism, version == 0
	return true
}

// unasked says that a client begins with a ticket, and with no request around it: those of Kafka 0.9 know no other way to log in.
func (l *login) unasked(key int16) bool {
	return l != nil && l.user == "" && l.mechanism == "" && key>>8 == kerberos.FirstByte && slices.Contains(l.sasl.Mechanisms, gssapi)
}

// mostStarts of SCRAM are answered without an end: each may cost a password's hash.
const mostStarts = 3

var errLogin = errors.New("invalid username or password")

// step takes what the client says, and returns the answer.
func (l *login) step(ctx context.Context, v *state.View, token []byte) (answer []byte, err error) {
	if l.by != "" && l.by != l.mechanism {
		return nil, fmt.Errorf("re-authentication must use the original mechanism, %s", l.by)
	}
	answer, who, err := l.ask(ctx, v, token)
	switch {
	case err != nil:
		return nil, err
	case who.user == "": // there is more to say
		return answer, nil
	case l.user != "" && l.user != who.user:
		return nil, fmt.Errorf("re-authentication cannot change the principal from %s to %s", clip(l.user), clip(who.user))
	}
	if d := l.sasl.Lifetimes[l.mechanism]; d > 0 {
		if end := time.Now().Add(d); who.until.IsZero() || end.Before(who.until) {
			who.until = end
		}
	}
	l.identity, l.by, l.mechanism, l.bare, l.scram, l.ticket, l.starts = who, l.mechanism, "", false, nil, nil, 0
	l.ends.Store(&who.until)
	l.logins.Add(1)
	return answer, nil
}

// end is when the client has to have logged in again, if ever. All may call it, also for a connection without logins.
func (l *login) end() (end time.Time, ok bool) {
	if l != nil {
		if at := l.ends.Load(); at != nil {
			end = *at
		}
	}
	return end, !end.IsZero()
}

// over says that this time has come.
func (l *login) over() bool {
	end, ok := l.end()
	return ok && !time.Now().Before(end)
}

// loginExpired is why a request is refused then; see refusal.
const loginExpired = "login expired"

// lateForLogin says that a request was sent ahead, and that its turn has come after the end of the login. The connection ends, as Kafka's does, which reads
// the request only then.
func (c *call) lateForLogin() bool {
	if c.api.early || !c.login.over() {
		return false
	}
	c.hangUp = "the SASL session expired and the client did not re-authenticate; see connections.max.reauth.ms"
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
	if c.login.logins.Load() >= w.awaited {
		return false
	}
	client, _ := c.who()
	c.srv.cfg.Metrics.Refused("login")
	c.logClosed("login late", fmt.Sprintf("the client did not authenticate within %s", c.srv.cfg.LoginTimeout), client.ID, saslAuthenticateKey, 0)
	return true
}

// ask has the mechanism judge a token. It names the user when he has proved who he is.
func (l *login) ask(ctx context.Context, v *state.View, token []byte) (answer []byte, who identity, err error) {
	switch {
	case l.mechanism == "PLAIN":
		who.user, err = l.plain(token)
		return nil, who, err
	case l.mechanism == "OAUTHBEARER":
		return l.bearer(ctx, string(token))
	case l.mechanism == gssapi:
		if l.ticket == nil {
			l.ticket = l.sasl.Kerberos.Login(l.addr)
		}
		answer, client, err := l.ticket.Step(token)
		return answer, identity{user: client.User}, err
	case l.scram == nil:
		if l.starts++; l.starts > mostStarts {
			return nil, who, errLogin
		}
		l.scram = &scramLogin{tokenKey: l.tokenKey, secret: l.secret}
		if answer, err = l.scram.begin(v, l.mechanism, string(token)); err == nil {
			l.tried = l.scram.who.user
		}
		return answer, who, err
	}
	answer, err = l.scram.end(string(token))
	if err != nil || !l.scram.counts(v) { // the client decides how long ago it began
		return nil, who, errLogin
	}
	return answer, l.scram.who, nil
}

// lasts is how long the client has until it has to log in again, for its answer; 0: it need not.
func (l *login) lasts() time.Duration {
	if l.mechanism != "" || l.until.IsZero() {
		return 0
	}
	return max(0, time.Until(l.until))
}

// refuses says why a request is not read now, before or after its client has logged in; nil: it is.
func (l *login) refuses(a *api) error {
	switch {
	case l.denied != nil && a.key != saslAuthenticateKey:
		return l.denied
	case l.user == "":
		if a.key != apiVersionsKey && a.key != saslHandshakeKey && a.key != saslAuthenticateKey {
			return refuse("login", "received %s before authentication; set security.protocol=SASL_PLAINTEXT or SASL_SSL on the client", a.name)
		}
	case l.mechanism != "":
		if a.key != saslAuthenticateKey {
			return refuse("login", "received %s during re-authentication", a.name)
		}
	case a.key != saslHandshakeKey && !l.until.IsZero() && time.Now().After(l.until):
		return refuse(loginExpired, "the SASL session of %s expired and the client did not re-authenticate; see connections.max.reauth.ms", clip(l.user))
	}
	return nil
}

// plain reads `whom to act for | user | password` (RFC 4616).
func (l *login) plain(token []byte) (string, error) {
	parts := bytes.Split(token, []byte{0})
	if len(parts) != 3 || len(parts[1]) == 0 || len(parts[0]) > 0 && !bytes.Equal(parts[0], parts[1]) {
		return "", errLogin
	}
	user := string(parts[1])
	want, known := l.sasl.Passwords[user]
	if known {
		l.tried = user
	}
	if same := samePassword(want, parts[2]); !known || !same {
		return "", errLogin
	}
	return user, nil
}

// verifierForm is how Kafka keeps what proves a password without being one.
const verifierForm = "salt=%s,stored_key=%s,server_key=%s,iterations=%d"

func verifier(v *state.View, user, mechanism string) (c credentials, err error) {
	row, ok := v.Config("users", state.ConfigName(user))
	if !ok {
		return c, errLogin
	}
	text, ok := row.Get(mechanism)
	if !ok {
		return c, errLogin
	}
	if c, ok = readVerifier(text); !ok {
		return c, fmt.Errorf("the stored %s credentials of user %s cannot be parsed", mechanism, user)
	}
	return c, nil
}

func readVerifier(text string) (c credentials, ok bool) {
	for part := range strings.SplitSeq(text, ",") {
		key, value, _ := strings.Cut(part, "=")
		data, bad := base64.StdEncoding.DecodeString(value)
		switch key {
		case "salt":
			c.salt = data
		case "stored_key":
			c.storedKey = data
		case "server_key":
			c.serverKey = data
		case "iterations":
			c.iterations, bad = strconv.Atoi(value)
		}
		if bad != nil {
			return c, false
		}
	}
	return c, true
}

// logRefusal writes the line of a refused login at once, for its client may not wait for the answer. A name that is nobody's is left out: it may be a password.
func (c *conn) logRefusal(client string, version int16) {
	msg := c.login.refusal
	if c.login.tried != "" {
		msg += ", for user " + clip(c.login.tried)
	} else if s := c.login.scram; s != nil && s.madeUp {
		msg += ": the user has no credentials for " + c.login.mechanism
	}
	c.logClosed("login refused", msg, client, saslAuthenticateKey, version)
}

// bareToken is an answer without a response around it.
type bareToken struct{ *kmsg.SASLAuthenticateResponse }

// readBare takes one token that no request is around.
func (c *conn) readBare(ctx context.Context, in io.Reader) error {
	_ = c.net.SetReadDeadline(time.Now().Add(c.srv.cfg.FrameTimeout))
	var size [4]byte
	if _, err := io.ReadFull(in, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > smallFrame {
		return refuse("login", "invalid SASL token size of %d bytes", n)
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
	answer, err := c.login.step(ctx, c.srv.deps.Views.View(), token)
	if err != nil {
		c.login.refusal = fmt.Sprintf("authentication failed: %v", err)
		c.logRefusal("", 0)
		c.srv.afterRefusal(ctx)
		return slot{}, refuse("login", "%s", c.login.refusal) // such clients take the end for an answer
	}
	if c.login.mechanism == "" && c.login.by == gssapi {
		return slot{}, nil // the client has the last word
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = answer
	cl := &call{api: c.srv.apis[saslAuthenticateKey], arrived: time.Now(), lent: loan{of: c.srv.unsent}}
	return slot{call: cl, turn: turn{run: func(context.Context) kmsg.Response { return bareToken{resp} }}}, nil
}
