package auth_test

import (
	"crypto/sha256"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/kafka/auth"
	"github.com/barnabas-mq/barnabas/server/kafka/delegation"
)

func wantRejected(t *testing.T, what string, s *auth.Session, err error) {
	t.Helper()
	if !errors.Is(err, auth.ErrCredentials) || s.User != "" {
		t.Errorf("%s: user %q, error %v", what, s.User, err)
	}
}

func TestSCRAMAcceptsEachFormOfTheFirstMessage(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	m.setPassword("a,b=c", "a", "salt")
	for _, c := range []struct{ header, bare, user string }{
		{"n,,", "n=ann,r=x", "ann"},
		{"y,,", "n=ann,r=x", "ann"},
		{"n,a=ann,", "n=ann,r=x", "ann"},
		{"n,,", "n=ann,r=x,tokenauth=false,other=1", "ann"},
		{"n,,", "n=a=2Cb=3Dc,r=x", "a,b=c"},
	} {
		s := newSession()
		client, err := beginSCRAM(t, s, m, c.header, c.bare)
		must(t, err)
		if s.User != "" {
			t.Errorf("%+v: authenticated before the proof", c)
		}
		must(t, client.finish(s, m, "a", client.withoutProof()))
		if s.User != c.user || s.ByToken {
			t.Errorf("%+v: user %q, by token %t", c, s.User, s.ByToken)
		}
	}
}

func TestSCRAMRejectsMalformedFirstMessages(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	for what, message := range map[string]string{
		"no header":                "n,",
		"required channel binding": "p=tls-unique,,n=ann,r=x",
		"another authorization ID": "n,a=bob,n=ann,r=x",
		"no name attribute":        "n,,ann,r=x",
		"no nonce attribute":       "n,,n=ann,x",
		"an empty nonce":           "n,,n=ann,r=",
	} {
		s := newSession()
		_, err := beginSCRAM(t, s, m, "", message)
		wantRejected(t, what, s, err)

		// A client that ignores the failure gets no further.
		_, err = s.Step(t.Context(), m.View(), []byte("c=,r=,p="+encode(make([]byte, sha256.Size))))
		wantRejected(t, what+", and then a proof", s, err)
	}
}

// Each of these messages is signed with the right password, so only the check of its field can reject it.
func TestSCRAMChecksEachFieldOfTheFinalMessage(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	for _, c := range []struct {
		what, fields string
		accepted     bool
	}{
		{"the server's nonce", "c=biws,r=NONCE", true},
		{"an extension", "c=biws,r=NONCE,x=y", true},
		{"the client's nonce twice, as librdkafka 2.0 sends it", "c=biws,r=mineNONCE", true},
		{"only the client's nonce", "c=biws,r=mine", false},
		{"a longer nonce", "c=biws,r=NONCEx", false},
		{"the nonce in another attribute", "c=biws,s=NONCE", false},
		{"another channel binding", "c=eSws,r=NONCE", false},
	} {
		s := newSession()
		client, err := beginSCRAM(t, s, m, "n,,", "n=ann,r=mine")
		must(t, err)
		err = client.finish(s, m, "a", strings.Replace(c.fields, "NONCE", client.nonce, 1))
		if !c.accepted {
			wantRejected(t, c.what, s, err)
		} else if err != nil {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}

func TestSCRAMRejectsWrongProofs(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	for what, spoil := range map[string]func(proof []byte) string{
		"one wrong bit":         func(proof []byte) string { proof[0] ^= 1; return encode(proof) },
		"a short proof":         func(proof []byte) string { return encode(proof[1:]) },
		"a long proof":          func(proof []byte) string { return encode(append(proof, 0)) },
		"text after the base64": func(proof []byte) string { return encode(proof) + "!" },
	} {
		s := newSession()
		client, err := beginSCRAM(t, s, m, "n,,", "n=ann,r=x")
		must(t, err)
		proof, _ := client.sign("a", client.withoutProof())
		_, err = s.Step(t.Context(), m.View(), []byte(client.withoutProof()+",p="+spoil(proof)))
		wantRejected(t, what, s, err)
	}
}

func TestSCRAMRejectsAPasswordThatIsRevokedDuringTheExchange(t *testing.T) {
	for what, revoke := range map[string]func(*metadata){
		"changed": func(m *metadata) { m.setPassword("ann", "new", "salt") },
		"deleted": func(m *metadata) { m.setUser("ann", "producer_byte_rate", "1") },
	} {
		m := newMetadata(t)
		m.setPassword("ann", "a", "salt")
		s := newSession()
		client, err := beginSCRAM(t, s, m, "n,,", "n=ann,r=x")
		must(t, err)
		revoke(m)
		wantRejected(t, what, s, client.finish(s, m, "a", client.withoutProof()))
	}
}

func TestUnfinishedSCRAMExchangesAreLimited(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	s := newSession()
	for range auth.MaxStarts {
		_, err := beginSCRAM(t, s, m, "n,,", "n=ann,r=x")
		must(t, err)
	}
	_, err := beginSCRAM(t, s, m, "n,,", "n=ann,r=x")
	wantRejected(t, "one exchange too many", s, err)
}

// The server-first message must not reveal whether a user exists.
func TestUnknownUserGetsASaltLikeThoseOfOtherUsers(t *testing.T) {
	for _, c := range []struct{ tool, salt, pattern string }{
		{"barnabas", "ABCDEFGHIJKLMNOPQRSTUVW234", `^[A-Z2-7]{26}$`},
		{"Java", "0123456789abcdefghijklmnop", `^[0-9a-z]{24,26}$`},
		{"Java, with a small number", "0123456789abcdefghijklmn", `^[0-9a-z]{24,26}$`},
		{"random bytes", "\x00\x01\x02\x03\x04\x05\x06\x07", ""},
		{"a short text", "ABCDEFGH", ""},
		{"a long text", strings.Repeat("z", 40), ""},
	} {
		m := newMetadata(t)
		m.setUser("a-has-only-a-quota", "producer_byte_rate", "1")
		m.setUser("b-is-corrupt", scram, "salt=c2FsdA==,iterations=many")
		m.setUser("c-is-first", scram, auth.Format(credentials(t, "a", c.salt, 3)))
		m.setUser("d-is-later", scram, auth.Format(credentials(t, "a", "!", 5)))
		begin := func(user string) (*auth.Session, *scramClient) {
			s := newSession()
			client, err := beginSCRAM(t, s, m, "n,,", "n="+user+",r=x")
			must(t, err)
			return s, client
		}
		s, decoy := begin("nobody")
		alike := len(decoy.salt) == len(c.salt)
		if c.pattern != "" {
			alike = regexp.MustCompile(c.pattern).MatchString(decoy.salt)
		}
		if !alike || decoy.iterations != 3 {
			t.Errorf("%s: salt %q, %d iterations", c.tool, decoy.salt, decoy.iterations)
		}
		_, again := begin("nobody")
		_, other := begin("somebody")
		if again.salt != decoy.salt || other.salt == decoy.salt {
			t.Errorf("%s: salts %q and %q of one name, and %q of another", c.tool, decoy.salt, again.salt, other.salt)
		}
		wantRejected(t, c.tool, s, decoy.finish(s, m, "a", decoy.withoutProof()))
	}
}

func TestFailureNamesOnlyUsersThatExist(t *testing.T) {
	m := newMetadata(t)
	m.setPassword("ann", "a", "salt")
	for user, want := range map[string]string{"ann": "failed, for user ann", "hunter2": "failed: the user has no credentials for SCRAM-SHA-256"} {
		s := newSession()
		_, err := beginSCRAM(t, s, m, "n,,", "n="+user+",r=x")
		must(t, err)
		s.Refusal = "failed"
		if got := s.Failure(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestMalformedFirstMessageIsNotLoggedAsAnUnknownUser(t *testing.T) {
	s := newSession()
	_, err := beginSCRAM(t, s, newMetadata(t), "", "malformed")
	s.Refusal = "failed"
	if err == nil || s.Failure() != "failed" {
		t.Errorf("%v, logged as %q", err, s.Failure())
	}
}

func TestLookupTellsMissingFromCorruptCredentials(t *testing.T) {
	m := newMetadata(t)
	m.setUser("quota", "producer_byte_rate", "1")
	m.setUser("salt", scram, "salt=!,stored_key=,server_key=,iterations=1")
	m.setUser("count", scram, "salt=,stored_key=,server_key=,iterations=many")
	for user, missing := range map[string]bool{"nobody": true, "quota": true, "salt": false, "count": false} {
		_, err := auth.Lookup(m.View(), user, scram)
		if err == nil || errors.Is(err, auth.ErrCredentials) != missing {
			t.Errorf("%s: %v", user, err)
		}
	}
}

// The limit bounds the CPU time that a request to the admin port can cost.
func TestPasswordMatchesOnlyWithinTheIterationLimit(t *testing.T) {
	for _, c := range []struct {
		password   string
		iterations int
		want       bool
	}{{"a", 1, true}, {"b", 1, false}, {"a", auth.MaxIterations, true}, {"a", auth.MaxIterations + 1, false}} {
		if got := credentials(t, "a", "salt", c.iterations).Matches(sha256.New, c.password); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}

const withToken = "n=id,r=x,tokenauth=true"

var tokenPassword = encode(delegation.Proof(tokenKey, "id"))

func tokenFor(lifetime time.Duration) delegation.Token {
	end := time.Now().Add(lifetime).UnixMilli()
	return delegation.Token{ID: "id", Owner: "User:ann", Requester: "User:bob", Expires: end, Ends: end}
}

func TestDelegationTokenAuthenticatesItsOwnerUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for lifetime, want := range map[time.Duration]time.Duration{0: time.Hour, time.Minute: time.Minute, 2 * time.Hour: time.Hour} {
			m := newMetadata(t)
			m.addToken(tokenFor(time.Hour))
			s := newSession()
			s.Config.Lifetimes = map[string]time.Duration{scram: lifetime}
			client, err := beginSCRAM(t, s, m, "n,,", withToken)
			must(t, err)
			must(t, client.finish(s, m, tokenPassword, client.withoutProof()))
			if s.User != "ann" || !s.ByToken || s.Lifetime() != want {
				t.Errorf("connections.max.reauth.ms of %v: user %q, by token %t, for %v", lifetime, s.User, s.ByToken, s.Lifetime())
			}
		}
	})
}

func TestUnusableDelegationTokenIsRejectedAtOnce(t *testing.T) {
	for what, spoil := range map[string]func(*delegation.Token, *auth.Session){
		"unknown":                    func(token *delegation.Token, _ *auth.Session) { token.ID = "other" },
		"expired":                    func(token *delegation.Token, _ *auth.Session) { token.Expires = 1 },
		"past its maximum timestamp": func(token *delegation.Token, _ *auth.Session) { token.Ends = 1 },
		"owned by no user":           func(token *delegation.Token, _ *auth.Session) { token.Owner = "Group:ann" },
		"tokens are disabled":        func(_ *delegation.Token, s *auth.Session) { s.TokenKey = "" },
	} {
		m := newMetadata(t)
		s := newSession()
		token := tokenFor(time.Hour)
		spoil(&token, s)
		m.addToken(token)
		_, err := beginSCRAM(t, s, m, "n,,", withToken)
		wantRejected(t, what, s, err)
	}
}

func TestDelegationTokenMustBeStoredUnderItsID(t *testing.T) {
	m := newMetadata(t)
	token := tokenFor(time.Hour)
	token.ID = "other"
	m.create(delegation.Path("id"), token.Encode())
	s := newSession()
	_, err := beginSCRAM(t, s, m, "n,,", withToken)
	wantRejected(t, "a copied znode", s, err)
}

func TestDelegationTokenThatEndsDuringTheExchangeIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for what, end := range map[string]func(*metadata){
			"expired": func(*metadata) { time.Sleep(time.Hour + time.Millisecond) },
			"deleted": func(m *metadata) {
				m.apply(&statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: delegation.Path("id"), Version: -1}}})
			},
		} {
			m := newMetadata(t)
			m.addToken(tokenFor(time.Hour))
			s := newSession()
			client, err := beginSCRAM(t, s, m, "n,,", withToken)
			must(t, err)
			end(m)
			wantRejected(t, what, s, client.finish(s, m, tokenPassword, client.withoutProof()))
		}
	})
}
