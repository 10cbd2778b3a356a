// Package auth authenticates Kafka clients with SASL: PLAIN, SCRAM, OAUTHBEARER and GSSAPI.
//
// Each connection has a Session, driven by its reader goroutine. Errors do not reveal whether a
// user exists, and re-authentication can change neither the principal nor the mechanism.
package auth

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/oauthbearer"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/kafka/transport"
)

// Config is a listener's SASL configuration. kafka.SASL describes the fields.
type Config struct {
	Mechanisms []string
	Passwords  map[string]string
	Lifetimes  map[string]time.Duration
	Tokens     *oauthbearer.Verifier
	Kerberos   *kerberos.Acceptor
}

// GSSAPI is the mechanism of Kerberos.
const GSSAPI = "GSSAPI"

// SCRAMs are SCRAM's mechanisms, by their numbers in Kafka's requests.
var SCRAMs = map[int8]struct {
	Name string
	Hash func() hash.Hash
}{1: {"SCRAM-SHA-256", sha256.New}, 2: {"SCRAM-SHA-512", sha512.New}}

// Session is the SASL state of one connection. Except for its atomic fields, only the connection's
// reader may use it.
//
// Once the session expires, the client must re-authenticate on the same connection (KIP-368) before
// sending another request.
type Session struct {
	Config   *Config
	TokenKey string        // see kafka.Delegation
	Secret   func() []byte // see kafka.Config
	Date     *date.Clock   // see kafka.Deps
	Addr     string        // the client's

	exchange // zero unless one is in progress
	identity // zero until the first success

	firstMechanism string // the mechanism that authenticated User
	scramStarts    int    // SCRAM exchanges begun since the last success
	attemptedUser  string // user of the last password attempt, if that user exists
	Refusal        string // why authentication failed; stops reads, and closes after pending responses

	sharedExpiry atomic.Pointer[time.Time] // copy of until for other goroutines
	Logins       atomic.Uint32             // number of successful authentications
}

// exchange is the state of one authentication attempt, from the handshake to the last token.
type exchange struct {
	Mechanism string
	Bare      bool            // tokens arrive without SaslAuthenticate framing (clients before Kafka 1.0)
	Denied    error           // why the OAUTHBEARER token was rejected
	scram     *scramLogin     // set by the first SCRAM token
	ticket    *kerberos.Login // set by the first GSSAPI token
}

// phase is a state of a Session. Begin starts an exchange, and the Step that succeeds ends it:
//
//	unauthenticated -> authenticating -> authenticated <-> reauthenticating
//
// A failed Step does not change the phase; the caller closes the connection.
type phase int

const (
	unauthenticated phase = iota
	authenticating
	authenticated
	reauthenticating
)

func (l *Session) phase() phase {
	hasUser, inExchange := l.User != "", l.Mechanism != ""
	switch {
	case hasUser && inExchange:
		return reauthenticating
	case hasUser:
		return authenticated
	case inExchange:
		return authenticating
	}
	return unauthenticated
}

// identity is an authenticated user.
type identity struct {
	User    string    // empty until authenticated
	until   time.Time // session expiry; zero means never
	ByToken bool      // authenticated with a delegation token
}

// CanBegin reports whether a handshake is allowed: the client is unauthenticated, or its session
// has an expiry.
func (l *Session) CanBegin() bool { return l.User == "" || !l.until.IsZero() }

// Begin starts an exchange, and reports whether the mechanism is enabled. version is that of the
// SaslHandshake request.
func (l *Session) Begin(mechanism string, version int16) bool {
	l.exchange = exchange{}
	l.attemptedUser = ""
	if !slices.Contains(l.Config.Mechanisms, mechanism) {
		return false
	}
	l.exchange = exchange{Mechanism: mechanism, Bare: version == 0}
	return true
}

// IsRawTicket reports whether the supposed API key is the start of a raw GSSAPI token. Kafka 0.9
// clients send one without a handshake.
func (l *Session) IsRawTicket(key int16) bool {
	return l != nil && l.phase() == unauthenticated && key>>8 == kerberos.FirstByte && slices.Contains(l.Config.Mechanisms, GSSAPI)
}

// MaxStarts limits unfinished SCRAM exchanges, since each may cost a password hash.
const MaxStarts = 3

// ErrCredentials does not reveal whether the user exists.
var ErrCredentials = errors.New("invalid username or password")

// Step processes one client token and returns the server's reply.
func (l *Session) Step(ctx context.Context, v *state.View, token []byte) (answer []byte, err error) {
	if l.firstMechanism != "" && l.firstMechanism != l.Mechanism {
		return nil, fmt.Errorf("re-authentication must use the original mechanism, %s", l.firstMechanism)
	}
	answer, who, err := l.evaluate(ctx, v, token)
	switch {
	case err != nil:
		return nil, err
	case who.User == "": // the exchange continues
		return answer, nil
	case l.User != "" && l.User != who.User:
		return nil, fmt.Errorf("re-authentication cannot change the principal from %.100s to %.100s", l.User, who.User)
	}
	l.complete(who)
	return answer, nil
}

// complete ends a successful exchange. The session expires with the credentials or after the
// mechanism's configured lifetime, whichever comes first.
func (l *Session) complete(who identity) {
	if !who.until.IsZero() { // from here on the monotonic clock counts
		who.until = time.Now().Add(who.until.Sub(l.Date.Now()))
	}
	if d := l.Config.Lifetimes[l.Mechanism]; d > 0 {
		if end := time.Now().Add(d); who.until.IsZero() || end.Before(who.until) {
			who.until = end
		}
	}
	l.identity = who
	l.firstMechanism = l.Mechanism
	l.exchange = exchange{}
	l.scramStarts = 0
	l.sharedExpiry.Store(&who.until)
	l.Logins.Add(1)
}

// Expiry returns the session's expiry, if it has one. Any goroutine may call it, even on a nil
// Session.
func (l *Session) Expiry() (end time.Time, ok bool) {
	if l != nil {
		if at := l.sharedExpiry.Load(); at != nil {
			end = *at
		}
	}
	return end, !end.IsZero()
}

// Expired reports whether Expiry has been reached.
func (l *Session) Expired() bool {
	end, ok := l.Expiry()
	return ok && !time.Now().Before(end)
}

// ReasonExpired is the transport.Refusal reason for a request on an expired session.
const ReasonExpired = "login expired"

// evaluate passes a token to the mechanism. who.User is set once authentication succeeds.
func (l *Session) evaluate(ctx context.Context, v *state.View, token []byte) (answer []byte, who identity, err error) {
	switch {
	case l.Mechanism == "PLAIN":
		who.User, err = l.plain(token)
		return nil, who, err
	case l.Mechanism == "OAUTHBEARER":
		return l.bearer(ctx, string(token))
	case l.Mechanism == GSSAPI:
		if l.ticket == nil {
			l.ticket = l.Config.Kerberos.Login(l.Addr)
		}
		answer, client, err := l.ticket.Step(token)
		return answer, identity{User: client.User}, err
	case l.scram == nil: // the first of SCRAM's two tokens
		l.scramStarts++
		if l.scramStarts > MaxStarts {
			return nil, who, ErrCredentials
		}
		l.scram = &scramLogin{tokenKey: l.TokenKey, date: l.Date, secret: l.Secret}
		answer, err = l.scram.begin(v, l.Mechanism, string(token))
		if err == nil {
			l.attemptedUser = l.scram.who.User
		}
		return answer, who, err
	}
	answer, err = l.scram.end(string(token))
	if err != nil || !l.scram.stillValid(v) { // the credentials may have been revoked during the exchange
		return nil, who, ErrCredentials
	}
	return answer, l.scram.who, nil
}

// Lifetime returns the remaining session lifetime for a SaslAuthenticate response, or 0 if there is
// no expiry. As in Kafka, a token that expired within the allowed clock skew also yields 0, and its
// session is already expired.
func (l *Session) Lifetime() time.Duration {
	if l.phase() != authenticated || l.until.IsZero() {
		return 0
	}
	return max(0, time.Until(l.until))
}

// Check returns an error if the API is not allowed in the current authentication state.
func (l *Session) Check(key kmsg.Key) error {
	switch phase := l.phase(); {
	case l.Denied != nil && key != kmsg.SASLAuthenticate:
		return l.Denied
	case phase == unauthenticated, phase == authenticating:
		if key != kmsg.ApiVersions && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
			return transport.Refuse("login",
				"received %s before authentication; set security.protocol=SASL_PLAINTEXT or SASL_SSL on the client",
				key.Name())
		}
	case phase == reauthenticating:
		if key != kmsg.SASLAuthenticate {
			return transport.Refuse("login", "received %s during re-authentication", key.Name())
		}
	case key != kmsg.SASLHandshake && !l.until.IsZero() && time.Now().After(l.until):
		return transport.Refuse(ReasonExpired,
			"the SASL session of %.100s expired and the client did not re-authenticate; see connections.max.reauth.ms",
			l.User)
	}
	return nil
}

// plain verifies `authzid NUL user NUL password` (RFC 4616) and returns the user.
func (l *Session) plain(token []byte) (string, error) {
	parts := bytes.Split(token, []byte{0})
	if len(parts) != 3 {
		return "", ErrCredentials
	}
	authzid, user, password := string(parts[0]), string(parts[1]), parts[2]
	actsAsAnother := authzid != "" && authzid != user
	if user == "" || actsAsAnother {
		return "", ErrCredentials
	}
	want, known := l.Config.Passwords[user]
	if known {
		l.attemptedUser = user
	}
	matches := SamePassword(want, password) // also for an unknown user, so timing does not reveal users
	if !known || !matches {
		return "", ErrCredentials
	}
	return user, nil
}

// verifierForm is Kafka's storage format for SCRAM credentials.
const verifierForm = "salt=%s,stored_key=%s,server_key=%s,iterations=%d"

// Lookup returns the stored SCRAM credentials of a user.
func Lookup(v *state.View, user, mechanism string) (c Credentials, err error) {
	row, ok := v.Config("users", state.ConfigName(user))
	if !ok {
		return c, ErrCredentials
	}
	text, ok := row.Get(mechanism)
	if !ok {
		return c, ErrCredentials
	}
	c, ok = readVerifier(text)
	if !ok {
		return c, fmt.Errorf("the stored %s credentials of user %s cannot be parsed", mechanism, user)
	}
	return c, nil
}

func readVerifier(text string) (c Credentials, ok bool) {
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
			c.Iterations, bad = strconv.Atoi(value)
		}
		if bad != nil {
			return c, false
		}
	}
	return c, true
}

// Failure describes a failed authentication for the log. An unknown username is left out, because
// it may be a password.
func (l *Session) Failure() string {
	if l.attemptedUser != "" {
		return fmt.Sprintf("%s, for user %.100s", l.Refusal, l.attemptedUser)
	} else if l.scram != nil && l.scram.unknownUser {
		return l.Refusal + ": the user has no credentials for " + l.Mechanism
	}
	return l.Refusal
}

// SamePassword also accepts the form that Java clients send after reading a UTF-8 properties file as Latin-1.
func SamePassword(want string, got []byte) bool {
	var latin1 []byte
	for _, b := range []byte(want) {
		latin1 = utf8.AppendRune(latin1, rune(b))
	}
	return subtle.ConstantTimeCompare([]byte(want), got)|subtle.ConstantTimeCompare(latin1, got) == 1
}

// Format encodes credentials for storage in the metadata.
func Format(c Credentials) string {
	text := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(verifierForm, text(c.salt), text(c.storedKey), text(c.serverKey), c.Iterations)
}
