// Package auth authenticates Kafka clients with SASL: PLAIN, SCRAM, OAUTHBEARER and GSSAPI.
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

	"github.com/barnabas-mq/barnabas/broker/internal/transport"
	"github.com/barnabas-mq/barnabas/broker/oauthbearer"
	"github.com/barnabas-mq/barnabas/internal/kerberos"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Config is broker.SASL.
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

// Session is what a connection to a listener with SASL has said of itself. Only its reader uses it, but for what is atomic.
//
// A client whose login does not last logs in again on the same connection (KIP-368), before the next request that it sends after that time.
type Session struct {
	Config    *Config
	TokenKey  string        // see broker.Delegation
	Secret    func() []byte // see broker.Config
	Addr      string        // the client's
	Mechanism string        // of the login that is under way; empty: none is
	Bare      bool          // what follows are tokens without a request around them, as clients before Kafka 1.0 send
	scram     *scramLogin
	ticket    *kerberos.Login
	starts    int   // of SCRAM since the last login
	Denied    error // why the token of OAUTHBEARER is no good, which the client has been told
	identity
	ends    atomic.Pointer[time.Time] // until, for others than the reader
	Logins  atomic.Uint32             // how many have succeeded
	by      string                    // the mechanism that user logged in by
	tried   string                    // the user whose password the last login was for, if there is such a user
	Refusal string                    // why the login was refused: nothing more is read, and the connection ends when its answers are written
}

// identity is who has logged in.
type identity struct {
	User    string    // empty: nobody yet
	until   time.Time // when he has to have logged in again; zero: never
	ByToken bool      // by a delegation token
}

// CanBegin says that a login may begin.
func (l *Session) CanBegin() bool { return l.User == "" || !l.until.IsZero() }

// Begin agrees on a mechanism.
func (l *Session) Begin(mechanism string, version int16) bool {
	l.scram, l.ticket, l.Denied, l.Mechanism, l.tried, l.Bare = nil, nil, nil, "", "", false
	if !slices.Contains(l.Config.Mechanisms, mechanism) {
		return false
	}
	l.Mechanism, l.Bare = mechanism, version == 0
	return true
}

// IsRawTicket says that a client begins with a ticket, and with no request around it: those of Kafka 0.9 know no other way to log in.
func (l *Session) IsRawTicket(key int16) bool {
	return l != nil && l.User == "" && l.Mechanism == "" && key>>8 == kerberos.FirstByte && slices.Contains(l.Config.Mechanisms, GSSAPI)
}

// MaxStarts of SCRAM are answered without an end: each may cost a password's hash.
const MaxStarts = 3

// ErrCredentials does not reveal whether the user exists.
var ErrCredentials = errors.New("invalid username or password")

// Step takes what the client says, and returns the answer.
func (l *Session) Step(ctx context.Context, v *state.View, token []byte) (answer []byte, err error) {
	if l.by != "" && l.by != l.Mechanism {
		return nil, fmt.Errorf("re-authentication must use the original mechanism, %s", l.by)
	}
	answer, who, err := l.evaluate(ctx, v, token)
	switch {
	case err != nil:
		return nil, err
	case who.User == "": // there is more to say
		return answer, nil
	case l.User != "" && l.User != who.User:
		return nil, fmt.Errorf("re-authentication cannot change the principal from %.100s to %.100s", l.User, who.User)
	}
	if d := l.Config.Lifetimes[l.Mechanism]; d > 0 {
		if end := time.Now().Add(d); who.until.IsZero() || end.Before(who.until) {
			who.until = end
		}
	}
	l.identity, l.by, l.Mechanism, l.Bare, l.scram, l.ticket, l.starts = who, l.Mechanism, "", false, nil, nil, 0
	l.ends.Store(&who.until)
	l.Logins.Add(1)
	return answer, nil
}

// Expiry is when the client has to have logged in again, if ever. All may call it, also for a connection without logins.
func (l *Session) Expiry() (end time.Time, ok bool) {
	if l != nil {
		if at := l.ends.Load(); at != nil {
			end = *at
		}
	}
	return end, !end.IsZero()
}

// Expired says that this time has come.
func (l *Session) Expired() bool {
	end, ok := l.Expiry()
	return ok && !time.Now().Before(end)
}

// ReasonExpired is why a request is refused then; see refusal.
const ReasonExpired = "login expired"

// ask has the mechanism judge a token. It names the user when he has proved who he is.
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
	case l.scram == nil:
		if l.starts++; l.starts > MaxStarts {
			return nil, who, ErrCredentials
		}
		l.scram = &scramLogin{tokenKey: l.TokenKey, secret: l.Secret}
		if answer, err = l.scram.begin(v, l.Mechanism, string(token)); err == nil {
			l.tried = l.scram.who.User
		}
		return answer, who, err
	}
	answer, err = l.scram.end(string(token))
	if err != nil || !l.scram.stillValid(v) { // the client decides how long ago it began
		return nil, who, ErrCredentials
	}
	return answer, l.scram.who, nil
}

// Lifetime is how long the client has until it has to log in again, for its answer; 0: it need not.
func (l *Session) Lifetime() time.Duration {
	if l.Mechanism != "" || l.until.IsZero() {
		return 0
	}
	return max(0, time.Until(l.until))
}

// Check says why a request is not read now, before or after its client has logged in; nil: it is.
func (l *Session) Check(key kmsg.Key) error {
	switch {
	case l.Denied != nil && key != kmsg.SASLAuthenticate:
		return l.Denied
	case l.User == "":
		if key != kmsg.ApiVersions && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
			return transport.Refuse("login", "received %s before authentication; set security.protocol=SASL_PLAINTEXT or SASL_SSL on the client", key.Name())
		}
	case l.Mechanism != "":
		if key != kmsg.SASLAuthenticate {
			return transport.Refuse("login", "received %s during re-authentication", key.Name())
		}
	case key != kmsg.SASLHandshake && !l.until.IsZero() && time.Now().After(l.until):
		return transport.Refuse(ReasonExpired, "the SASL session of %.100s expired and the client did not re-authenticate; see connections.max.reauth.ms", l.User)
	}
	return nil
}

// plain reads `whom to act for | user | password` (RFC 4616).
func (l *Session) plain(token []byte) (string, error) {
	parts := bytes.Split(token, []byte{0})
	if len(parts) != 3 || len(parts[1]) == 0 || len(parts[0]) > 0 && !bytes.Equal(parts[0], parts[1]) {
		return "", ErrCredentials
	}
	user := string(parts[1])
	want, known := l.Config.Passwords[user]
	if known {
		l.tried = user
	}
	if same := SamePassword(want, parts[2]); !known || !same {
		return "", ErrCredentials
	}
	return user, nil
}

// verifierForm is how Kafka keeps what proves a password without being one.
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
	if c, ok = readVerifier(text); !ok {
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

// Failure describes a failed authentication for the log. An unknown username is left out, because it may be a password.
func (l *Session) Failure() string {
	if l.tried != "" {
		return fmt.Sprintf("%s, for user %.100s", l.Refusal, l.tried)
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

// Format is what the metadata keeps of a password.
func Format(c Credentials) string {
	text := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(verifierForm, text(c.salt), text(c.storedKey), text(c.serverKey), c.Iterations)
}
