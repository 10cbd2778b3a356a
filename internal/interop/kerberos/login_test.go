package kerberos

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

const (
	localRealm = "EXAMPLE.COM"
	broker     = "kafka/one.example.com"
	aes256     = etypeID.AES256_CTS_HMAC_SHA1_96
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keySizes maps encryption types to key lengths in bytes.
var keySizes = map[int32]int{
	aes256: 32, etypeID.AES128_CTS_HMAC_SHA1_96: 16, etypeID.AES128_CTS_HMAC_SHA256_128: 16, etypeID.AES256_CTS_HMAC_SHA384_192: 32, etypeID.RC4_HMAC: 16,
}

// newKey returns a random key. A type without an entry in keySizes gets the length of triple DES.
func newKey(etype int32) types.EncryptionKey {
	k := types.EncryptionKey{KeyType: etype, KeyValue: make([]byte, cmp.Or(keySizes[etype], 24))}
	_, _ = rand.Read(k.KeyValue)
	return k
}

var keytabCache = map[string]*keytab.Keytab{} // by password; key derivation is slow

// keysOf returns a keytab with the broker's keys, derived from password.
func keysOf(t testing.TB, password string) *keytab.Keytab {
	t.Helper()
	if keytabCache[password] == nil {
		keytabCache[password] = keytab.New()
		for etype := range keySizes {
			must(t, keytabCache[password].AddEntry(broker, localRealm, password, time.Unix(1e9, 0), 1, etype))
		}
	}
	return keytabCache[password]
}

func write(t testing.TB, name string, kt *keytab.Keytab) {
	t.Helper()
	data, err := kt.Marshal()
	must(t, err)
	must(t, os.WriteFile(name, data, 0o600))
}

func acceptor(t testing.TB, log *bytes.Buffer) *Acceptor {
	t.Helper()
	names, err := ParseNames([]string{"RULE:[1:$1@$0](.*@OTHER)s/@.*/-elsewhere/", "DEFAULT"})
	must(t, err)
	file := filepath.Join(t.TempDir(), "keytab")
	write(t, file, keysOf(t, "secret"))
	a, err := New(Config{Keytab: file, Principal: broker + "@" + localRealm, Names: names}, slog.New(slog.NewTextHandler(log, nil)))
	must(t, err)
	return a
}

// client is a GSSAPI initiator (RFC 4121, RFC 4752) that issues its own ticket in place of a KDC.
type client struct {
	name, realm          string // alice@EXAMPLE.COM
	claimedRealm         string // realm in the authenticator; default: realm
	claimedService       string // service in the unencrypted part of the ticket; default: broker
	password             string // derives the service key; default: the correct one
	etype                int32  // encryption type; default: aes256
	ticketEtype, session int32  // override etype for the service key and the session key
	subkeyEtype          int32  // overrides etype for the subkey
	lifetime, clock      time.Duration
	mutual               bool
	subkey               bool
	rotation             uint16
	layer                byte // requested security layer; default: none
	unsigned             bool
}

// initialToken returns the AP-REQ token, with its authenticator and session key.
func (c client) initialToken(t testing.TB) (token []byte, auth types.Authenticator, session types.EncryptionKey) {
	t.Helper()
	now := time.Now().UTC()
	name, service, etype := types.NewPrincipalName(1, c.name), types.NewPrincipalName(2, broker), cmp.Or(c.etype, aes256)
	session = newKey(cmp.Or(c.session, etype))
	part, err := asn1.Marshal(messages.EncTicketPart{Flags: types.NewKrbFlags(), Key: session, CRealm: c.realm, CName: name, AuthTime: now, StartTime: now,
		EndTime: now.Add(cmp.Or(c.lifetime, time.Hour)), RenewTill: now})
	must(t, err)
	key, _, err := keysOf(t, cmp.Or(c.password, "secret")).GetEncryptionKey(service, localRealm, 1, cmp.Or(c.ticketEtype, etype))
	must(t, err)
	secret, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncTicketPart), key, keyusage.KDC_REP_TICKET, 1)
	must(t, err)
	auth, err = types.NewAuthenticator(cmp.Or(c.claimedRealm, c.realm), name)
	must(t, err)
	auth.CTime = auth.CTime.Add(c.clock)
	if c.subkey {
		auth.SubKey = newKey(cmp.Or(c.subkeyEtype, etype))
	}
	service = types.NewPrincipalName(2, cmp.Or(c.claimedService, broker))
	req, err := messages.NewAPReq(messages.Ticket{TktVNO: iana.PVNO, Realm: localRealm, SName: service, EncPart: secret}, session, auth)
	must(t, err)
	if c.mutual {
		types.SetFlag(&req.APOptions, flags.APOptionMutualRequired)
	}
	message, err := req.Marshal()
	must(t, err)
	mechanism, err := asn1.Marshal(gssapi.OIDKRB5.OID())
	must(t, err)
	return asn1tools.AddASNAppTag(slices.Concat(mechanism, tokenAPReq, message), 0), auth, session
}

// authenticate runs the complete SASL exchange.
func (c client) authenticate(t *testing.T, a *Acceptor) (Client, error) {
	t.Helper()
	token, auth, key := c.initialToken(t)
	l := a.Login("192.0.2.1:1234")
	response, _, err := l.Step(token)
	if err != nil {
		return Client{}, err
	}
	if c.mutual {
		c.verifyAPRep(t, response, auth, key)
		response, _, err = l.Step(nil)
		must(t, err)
	}
	if c.subkey {
		key = auth.SubKey
	}
	var offer gssapi.WrapToken
	must(t, offer.Unmarshal(response, true))
	if ok, err := offer.Verify(key, keyusage.GSSAPI_ACCEPTOR_SEAL); !ok || !bytes.Equal(offer.Payload, []byte{1, 0, 0, 0}) || offer.SndSeqNum != uint64(auth.SeqNumber) {
		t.Fatalf("offered: %+v, %v", offer, err)
	}
	choice, err := gssapi.NewInitiatorWrapToken(append([]byte{cmp.Or(c.layer, 1), 0, 0, 0}, "somebody else"...), key)
	must(t, err)
	token, err = choice.Marshal()
	must(t, err)
	if c.unsigned {
		token[len(token)-1]++
	}
	body := token[gssapi.HdrLen:]
	by := len(body) - int(c.rotation)%len(body)
	binary.BigEndian.PutUint16(token[6:], c.rotation)
	copy(body, slices.Concat(body[by:], body[:by]))
	response, who, err := l.Step(token)
	if response != nil {
		t.Errorf("unexpected token after the last step: %x", response)
	}
	return who, err
}

// verifyAPRep checks the server's mutual authentication token.
func (c client) verifyAPRep(t *testing.T, token []byte, auth types.Authenticator, session types.EncryptionKey) {
	t.Helper()
	var mechanism asn1.ObjectIdentifier
	rest, err := asn1.UnmarshalWithParams(token, &mechanism, "application,explicit,tag:0")
	must(t, err)
	var reply messages.APRep
	must(t, reply.Unmarshal(bytes.TrimPrefix(rest, tokenAPRep)))
	plain, err := crypto.DecryptEncPart(reply.EncPart, session, keyusage.AP_REP_ENCPART)
	must(t, err)
	var part messages.EncAPRepPart
	must(t, part.Unmarshal(plain))
	if !part.CTime.Equal(auth.CTime.Truncate(time.Second)) || part.Cusec != auth.Cusec || part.SequenceNumber != auth.SeqNumber {
		t.Errorf("AP-REP %+v does not match authenticator %+v", part, auth)
	}
}

func TestAuthentication(t *testing.T) {
	a := acceptor(t, &bytes.Buffer{})
	alice := Client{Principal: "alice@" + localRealm, User: "alice"}
	for name, c := range map[string]struct {
		client client
		want   Client
		err    string
	}{
		"one-way authentication":       {client{name: "alice", realm: localRealm}, alice, ""},
		"mutual authentication":        {client{name: "alice", realm: localRealm, mutual: true}, alice, ""},
		"with a subkey":                {client{name: "alice", realm: localRealm, mutual: true, subkey: true}, alice, ""},
		"with AES-128":                 {client{name: "alice", realm: localRealm, etype: etypeID.AES128_CTS_HMAC_SHA1_96}, alice, ""},
		"with AES-128 and SHA-256":     {client{name: "alice", realm: localRealm, etype: etypeID.AES128_CTS_HMAC_SHA256_128, subkey: true}, alice, ""},
		"with AES-256 and SHA-384":     {client{name: "alice", realm: localRealm, etype: etypeID.AES256_CTS_HMAC_SHA384_192, mutual: true}, alice, ""},
		"with RC4":                     {client{name: "alice", realm: localRealm, etype: etypeID.RC4_HMAC}, Client{}, "RC4"},
		"with an RC4 service key":      {client{name: "alice", realm: localRealm, ticketEtype: etypeID.RC4_HMAC}, Client{}, "RC4"},
		"with a subkey under RC4":      {client{name: "alice", realm: localRealm, session: etypeID.RC4_HMAC, subkey: true}, Client{}, "RC4"},
		"on Windows":                   {client{name: "alice", realm: localRealm, rotation: 12}, alice, ""},
		"rotation above token length":  {client{name: "alice", realm: localRealm, rotation: 60000}, alice, ""},
		"service principal":            {client{name: "storm/two", realm: localRealm}, Client{Principal: "storm/two@" + localRealm, User: "storm"}, ""},
		"foreign realm":                {client{name: "alice", realm: "OTHER"}, Client{Principal: "alice@OTHER", User: "alice-elsewhere"}, ""},
		"false realm in authenticator": {client{name: "alice", realm: "OTHER", claimedRealm: localRealm}, Client{Principal: "alice@OTHER", User: "alice-elsewhere"}, ""},
		"alias of the service":         {client{name: "alice", realm: localRealm, claimedService: "kafka/alias"}, alice, ""},
		"authenticator for the KDC":    {client{name: "alice", realm: localRealm, claimedService: "krbtgt/" + localRealm}, Client{}, "could not decrypt authenticator"},
		"realm without a rule":         {client{name: "alice", realm: "THIRD"}, Client{}, "no rule in sasl.kerberos.principal.to.local.rules matches alice@THIRD"},
		"three-component name":         {client{name: "a/b/c", realm: localRealm}, Client{}, "must have the form"},
		"expired ticket":               {client{name: "alice", realm: localRealm, lifetime: -time.Hour}, Client{}, "expired"},
		"clock skew":                   {client{name: "alice", realm: localRealm, clock: 10 * time.Minute}, Client{}, "skew"},
		"ticket for another service":   {client{name: "alice", realm: localRealm, password: "other"}, Client{}, "integrity"},
		"invalid wrap token checksum":  {client{name: "alice", realm: localRealm, unsigned: true}, Client{}, "not signed"},
		"confidentiality requested":    {client{name: "alice", realm: localRealm, layer: 4}, Client{}, "SASL_SSL"},
	} {
		t.Run(name, func(t *testing.T) {
			who, err := c.client.authenticate(t, a)
			if who != c.want && c.err == "" || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("%+v, %v; want %+v, %q", who, err, c.want, c.err)
			}
		})
	}
}

// A captured token is rejected by every acceptor in the process, and old cache entries expire.
func TestReplays(t *testing.T) {
	token, _, _ := client{name: "alice", realm: localRealm}.initialToken(t)
	if _, _, err := acceptor(t, &bytes.Buffer{}).Login("192.0.2.1:1234").Step(token); err != nil {
		t.Fatal(err)
	}
	if _, _, err := acceptor(t, &bytes.Buffer{}).Login("192.0.2.1:1234").Step(token); err == nil || !strings.Contains(err.Error(), "replayed") {
		t.Errorf("replay at another acceptor: %v", err)
	}
	var r replays
	now := time.Now()
	for _, c := range []struct {
		token string
		after time.Duration
		want  bool
	}{{"a", 0, true}, {"x", 2 * skew, true}, {"b", 2*skew + 1, true}, {"x", 4 * skew, false}, {"c", 4*skew + 2, true}} {
		if got := r.first([]byte(c.token), now.Add(c.after)); got != c.want {
			t.Errorf("%s after %v: %v", c.token, c.after, got)
		}
	}
	if n := len(r.recent) + len(r.before); n != 2 {
		t.Errorf("the replay cache has %d entries, want 2", n)
	}
}

// A new keytab applies to the next client. An invalid one is ignored, and logged without its content.
func TestKeytabReload(t *testing.T) {
	var log bytes.Buffer
	a := acceptor(t, &log)
	replace := func(at int, change func(name string)) {
		change(a.cfg.Keytab)
		then := time.Now().Add(time.Duration(at) * time.Minute)
		must(t, os.Chtimes(a.cfg.Keytab, then, then))
		a.keys.At(then) // a future time forces the reload check
	}
	old, next := client{name: "alice", realm: localRealm}, client{name: "alice", realm: localRealm, password: "new"}
	replace(1, func(name string) { must(t, os.WriteFile(name, []byte("\x05\x02\x00\x00\x00\xffsecret"), 0o600)) })
	if _, err := old.authenticate(t, a); err != nil || !strings.Contains(log.String(), "is not a valid keytab") || strings.Contains(log.String(), "secret") {
		t.Errorf("with a broken file: %v %s", err, &log)
	}
	replace(2, func(name string) { write(t, name, keysOf(t, "new")) })
	if _, err := next.authenticate(t, a); err != nil {
		t.Errorf("with the new key: %v", err)
	}
	if _, err := old.authenticate(t, a); err == nil {
		t.Error("the old key is still accepted")
	}
	if _, err := New(Config{Keytab: a.cfg.Keytab, Principal: "kafka/two.example.com@" + localRealm}, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "no key for kafka/two") {
		t.Errorf("keytab without the principal: %v", err)
	}
}

// Arbitrary tokens must neither authenticate a client nor cause a panic.
func FuzzLogin(f *testing.F) {
	a := acceptor(f, &bytes.Buffer{})
	token, _, _ := client{name: "alice", realm: localRealm, password: "other"}.initialToken(f)
	f.Add(token, []byte{})
	f.Add([]byte("\x60\x10\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01\x00"), []byte("\x05\x04"))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		l := a.Login("192.0.2.1:1234")
		if _, who, err := l.Step(first); err == nil || who != (Client{}) {
			t.Fatalf("%x was accepted as %+v", first, who)
		}
		l.key = types.EncryptionKey{KeyType: aes256, KeyValue: make([]byte, 32)}
		l.next = l.acceptLayer
		if _, who, err := l.Step(second); err == nil {
			t.Fatalf("%x was accepted as %+v", second, who)
		}
	})
}

// The client's ticket names key version 1, and is encrypted with the key of the password "secret".
func TestKeyVersionMayDiffer(t *testing.T) {
	for _, c := range []struct {
		passwords map[uint8]string
		accepted  bool
	}{
		{map[uint8]string{7: "secret"}, true},
		{map[uint8]string{3: "other", 7: "secret"}, true},
		{map[uint8]string{1: "secret", 7: "other"}, true},
		{map[uint8]string{7: "other"}, false},
	} {
		keys, cfg := keytab.New(), acceptor(t, &bytes.Buffer{}).cfg
		for version, password := range c.passwords {
			must(t, keys.AddEntry(broker, localRealm, password, time.Unix(1e9, 0), version, aes256))
		}
		write(t, cfg.Keytab, keys)
		a, err := New(cfg, slog.New(slog.DiscardHandler))
		must(t, err)
		if _, err := (client{name: "alice", realm: localRealm}).authenticate(t, a); (err == nil) != c.accepted {
			t.Errorf("keytab %v: %v", c.passwords, err)
		}
	}
}
