package auth_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
	"github.com/barnabas-mq/barnabas/internal/interop/kerberos/kerberostest"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
)

func TestPlainAuthentication(t *testing.T) {
	for message, want := range map[string]string{
		"\x00ann\x00a":     "ann",
		"ann\x00ann\x00a":  "ann",
		"\x00eve\x00é":     "eve",
		"\x00eve\x00Ã©":    "eve", // Java has read the password as Latin-1
		"bob\x00ann\x00a":  "",
		"\x00ann\x00b":     "",
		"\x00ann\x00":      "",
		"\x00nobody\x00":   "",
		"\x00\x00nameless": "",
		"\x00ann":          "",
		"\x00ann\x00a\x00": "",
	} {
		s := newSession()
		s.Config.Passwords["eve"] = "é"
		s.Config.Passwords[""] = "nameless"
		_, err := authenticate(t, s, plain, message)
		if s.User != want || errors.Is(err, auth.ErrCredentials) != (want == "") {
			t.Errorf("%q: user %q, error %v", message, s.User, err)
		}
	}
}

func TestFailedPlainAuthenticationNamesOnlyUsersThatExist(t *testing.T) {
	for user, want := range map[string]string{"ann": "failed, for user ann", "hunter2": "failed"} {
		s := newSession()
		_, err := authenticate(t, s, plain, "\x00"+user+"\x00wrong")
		wantRejected(t, user, s, err)
		s.Refusal = "failed"
		if got := s.Failure(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestEachPhaseAllowsItsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSession()
		s.Config.Lifetimes = map[string]time.Duration{plain: time.Minute}
		all := []kmsg.Key{kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.Metadata}
		wantAllowed := func(phase string, lifetime time.Duration, want ...kmsg.Key) {
			t.Helper()
			for _, key := range all {
				if err := s.Check(key); (err == nil) != slices.Contains(want, key) {
					t.Errorf("%s: %s: %v", phase, key.Name(), err)
				}
			}
			if got := s.Lifetime(); got != lifetime {
				t.Errorf("%s: lifetime %v, want %v", phase, got, lifetime)
			}
		}
		step := func() {
			_, err := s.Step(t.Context(), nil, []byte("\x00ann\x00a"))
			must(t, err)
		}
		wantAllowed("unauthenticated", 0, all[:3]...)
		s.Begin(plain, 1)
		wantAllowed("authenticating", 0, all[:3]...)
		step()
		wantAllowed("authenticated", time.Minute, all...)
		s.Begin(plain, 1)
		wantAllowed("reauthenticating", 0, kmsg.SASLAuthenticate)
		step()
		time.Sleep(time.Minute - 1)
		if s.Expired() {
			t.Error("the session expired early")
		}
		time.Sleep(2 * time.Nanosecond)
		if !s.Expired() || !s.CanBegin() {
			t.Errorf("expired %t, can begin %t", s.Expired(), s.CanBegin())
		}
		wantAllowed("expired", 0, kmsg.SASLHandshake)
	})
}

func TestSessionWithoutALifetimeNeverReauthenticates(t *testing.T) {
	s := newSession()
	if !s.CanBegin() || s.Begin("SCRAM-SHA-512", 1) {
		t.Error("a new session must begin, but only with an enabled mechanism")
	}
	_, err := authenticate(t, s, plain, "\x00ann\x00a")
	must(t, err)
	must(t, s.Check(kmsg.Metadata))
	if s.CanBegin() || s.Expired() || s.Lifetime() != 0 {
		t.Errorf("can begin %t, expired %t, lifetime %v", s.CanBegin(), s.Expired(), s.Lifetime())
	}
	var withoutSASL *auth.Session
	if withoutSASL.Expired() {
		t.Error("a connection without SASL has expired")
	}
}

func TestReauthenticationKeepsThePrincipalAndTheMechanism(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	s := newSession()
	_, err := authenticate(t, s, plain, "\x00ann\x00a")
	must(t, err)
	_, err = authenticate(t, s, plain, "\x00bob\x00b")
	if err == nil || s.User != "ann" {
		t.Errorf("another user: %q, %v", s.User, err)
	}
	_, err = beginSCRAM(t, s, m, "n,,", "n=ann,r=x")
	if err == nil {
		t.Error("another mechanism was accepted")
	}
}

func TestRawTicketIsExpectedOnlyAsTheFirstMessage(t *testing.T) {
	const ticket = kerberos.FirstByte<<8 | 0x82
	var withoutSASL *auth.Session
	s := newSession()
	if withoutSASL.IsRawTicket(ticket) || s.IsRawTicket(ticket) {
		t.Error("a ticket is expected without GSSAPI")
	}
	s.Config.Mechanisms = append(s.Config.Mechanisms, auth.GSSAPI)
	if !s.IsRawTicket(ticket) || s.IsRawTicket(int16(kmsg.Metadata)) {
		t.Error("a ticket is not told from a request")
	}
	s.Begin(plain, 1)
	if s.IsRawTicket(ticket) {
		t.Error("a ticket is expected after a handshake")
	}
}

func TestKerberosAuthenticatesAfterBothTokens(t *testing.T) {
	service := kerberostest.NewService(t)
	s := newSession()
	s.Config.Mechanisms = []string{auth.GSSAPI}
	s.Config.Kerberos = service.Acceptor
	ticket, securityLayer := service.Tokens(t, "ann")
	_, err := authenticate(t, s, auth.GSSAPI, string(securityLayer))
	if err == nil || s.User != "" {
		t.Errorf("without a ticket: user %q, error %v", s.User, err)
	}
	_, err = authenticate(t, s, auth.GSSAPI, string(ticket))
	if err != nil || s.User != "" {
		t.Errorf("after the ticket: user %q, error %v", s.User, err)
	}
	_, err = s.Step(t.Context(), nil, securityLayer)
	if err != nil || s.User != "ann" {
		t.Errorf("at the end: user %q, error %v", s.User, err)
	}
}
