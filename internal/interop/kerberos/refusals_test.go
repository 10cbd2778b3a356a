package kerberos

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

func wantError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

func TestValidTicketInAnotherKindOfTokenIsRejected(t *testing.T) {
	a := acceptor(t, &bytes.Buffer{})
	mechanism, err := asn1.Marshal(gssapi.OIDKRB5.OID())
	must(t, err)
	for what, offset := range map[string]int{"another mechanism": len(mechanism) - 1, "another token ID": len(mechanism)} {
		token, _, _ := client{name: "alice", realm: localRealm}.initialToken(t)
		token[bytes.Index(token, mechanism)+offset]++
		_, _, err := a.Login("192.0.2.1:1").Step(token)
		wantError(t, what, err, "contains no Kerberos ticket")
	}
}

func TestMutualAuthenticationIsAcknowledgedWithAnEmptyToken(t *testing.T) {
	token, _, _ := client{name: "alice", realm: localRealm, mutual: true}.initialToken(t)
	l := acceptor(t, &bytes.Buffer{}).Login("192.0.2.1:1")
	_, _, err := l.Step(token)
	must(t, err)
	_, _, err = l.Step([]byte{0})
	wantError(t, "a token with content", err, "unexpected GSSAPI token")
}

func TestTruncatedChoiceOfASecurityLayerIsRejected(t *testing.T) {
	a := acceptor(t, &bytes.Buffer{})
	for _, c := range []struct {
		payload  []byte
		headOnly bool
		want     string
	}{
		{[]byte{noSecurityLayer, 0, 0, 0}, false, ""},
		{[]byte{noSecurityLayer, 0, 0}, false, "not supported"},
		{[]byte{noSecurityLayer, 0, 0, 0}, true, "did not select"},
	} {
		token, _, key := client{name: "alice", realm: localRealm}.initialToken(t)
		l := a.Login("192.0.2.1:1")
		_, _, err := l.Step(token)
		must(t, err)
		choice, err := gssapi.NewInitiatorWrapToken(c.payload, key)
		must(t, err)
		token, err = choice.Marshal()
		must(t, err)
		if c.headOnly {
			token = token[:gssapi.HdrLen]
		}
		_, _, err = l.Step(token)
		if c.want == "" {
			must(t, err)
			continue
		}
		wantError(t, "a truncated token", err, c.want)
	}
}

// The client chooses the subkey, which then signs the rest of the exchange.
func TestWeakSubkeyIsRejected(t *testing.T) {
	a := acceptor(t, &bytes.Buffer{})
	for _, etype := range []int32{etypeID.RC4_HMAC, etypeID.DES3_CBC_SHA1_KD} {
		token, _, _ := client{name: "alice", realm: localRealm, ticketEtype: aes256, session: aes256, subkey: true, subkeyEtype: etype}.initialToken(t)
		_, _, err := a.Login("192.0.2.1:1").Step(token)
		wantError(t, "a weak subkey", err, "RC4 or DES")
	}
}

// Such a component would make the principal look like that of another realm.
func TestPrincipalWithASeparatorInAComponentIsRejected(t *testing.T) {
	_, err := client{name: "alice/host@OTHER", realm: localRealm}.authenticate(t, acceptor(t, &bytes.Buffer{}))
	wantError(t, "a host with @", err, "must have the form")
}

func TestRuleThatYieldsNoNameRejectsTheClient(t *testing.T) {
	cfg := acceptor(t, &bytes.Buffer{}).cfg
	var err error
	cfg.Names, err = ParseNames([]string{"RULE:[1:$1](alice)s/alice//"})
	must(t, err)
	a, err := New(cfg, slog.New(slog.DiscardHandler))
	must(t, err)
	_, err = client{name: "alice", realm: localRealm}.authenticate(t, a)
	wantError(t, "an empty name", err, "must not be empty")
	if _, err := ParseNames([]string{"RULE:[1:$1]([)"}); err == nil {
		t.Error("an invalid regular expression was accepted")
	}
}

func TestKeysOfOtherPrincipalsAreIgnored(t *testing.T) {
	cfg := acceptor(t, &bytes.Buffer{}).cfg
	keys := keytab.New()
	must(t, keys.AddEntry(broker, "OTHER", "other", time.Unix(1e9, 0), 1, aes256))
	must(t, keys.AddEntry("kafka/two", localRealm, "other", time.Unix(1e9, 0), 1, aes256))
	write(t, cfg.Keytab, keys)
	wantError(t, "a keytab of others", cfg.Check(), "has no key for")

	must(t, keys.AddEntry(broker, localRealm, "secret", time.Unix(1e9, 0), 7, aes256))
	write(t, cfg.Keytab, keys)
	a, err := New(cfg, slog.New(slog.DiscardHandler))
	must(t, err)
	_, err = client{name: "alice", realm: localRealm}.authenticate(t, a)
	must(t, err)

	cfg.Keytab = filepath.Join(t.TempDir(), "missing")
	if err := cfg.Check(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing keytab: %v", err)
	}
}
