package clientauth

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

func aliceKeytab(t *testing.T) *keytab.Keytab {
	t.Helper()
	keys := keytab.New()
	if err := keys.AddEntry("alice", "R", "secret", time.Unix(1e9, 0), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	return keys
}

// keytabMechanism loads the credentials of alice@R as a broker does for a mirror.
func keytabMechanism(t *testing.T, krb5Conf string) (sasl.Mechanism, error) {
	t.Helper()
	data, err := aliceKeytab(t).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return loader{
		Settings: map[string]string{"sasl.kerberos.service.name": "kafka", "sasl.kerberos.keytab": "keytab", "sasl.kerberos.principal": "alice@R"},
		Files:    map[string][]byte{"krb5.conf": []byte(krb5Conf), "keytab": data}}.kerberos()
}

func TestKrb5ConfMayHaveSettingsForOtherPrograms(t *testing.T) {
	for name, setting := range map[string]string{
		"nested block":      "auth_to_local_names = { # comment\n kdc = root\n }",
		"Kerberos 4 block":  "v4_instance_convert = {\n a = b\n }",
		"Kerberos 4 realm":  "v4_realm = OLD",
		"braces in a value": "pkinit_anchors = FILE:/etc/%{uid}",
	} {
		t.Run(name, func(t *testing.T) {
			text := "[realms]\nR = {\n kdc = 127.0.0.1:1\n " + setting + "\n kdc = 127.0.0.1:2\n}\nS = {\n}\n"
			if _, err := keytabMechanism(t, text); err != nil {
				t.Fatal(err)
			}
			conf, err := parseKrb5Conf(text)
			if err != nil {
				t.Fatal(err)
			}
			if want := []string{"127.0.0.1:1", "127.0.0.1:2"}; len(conf.Realms) != 2 || !slices.Equal(conf.Realms[0].KDC, want) {
				t.Errorf("realms = %+v, want two, the first with the KDCs %v", conf.Realms, want)
			}
		})
	}
}

func TestMalformedKrb5ConfIsAnError(t *testing.T) {
	_, err := keytabMechanism(t, "[realms]\nR = { kdc = 127.0.0.1:1 }\n")
	if want := "its own line"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one with %q", err, want)
	}
}

func TestEmptyTicketCacheIsAnError(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KRB5_CONFIG", empty)
	t.Setenv("KRB5CCNAME", empty)
	bundle := Bundle{Settings: map[string]string{"sasl.kerberos.service.name": "kafka"}, Files: map[string][]byte{}}
	_, err := loader{Bundle: bundle, local: true}.kerberos()
	if want := "run kinit"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one with %q", err, want)
	}
}

const ticketLifetime = time.Hour

// fakeKDC issues tickets to alice@R.
type fakeKDC struct {
	key       types.EncryptionKey // alice's, which is also each session key
	krb5Conf  string
	now       atomic.Int64 // Unix time of the client, which may be virtual
	truncates atomic.Bool
	lacksFAST atomic.Bool // it sets the enc-pa-rep flag without offering FAST, as Active Directory does
}

func startKDC(t *testing.T) *fakeKDC {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	k := &fakeKDC{key: aliceKeytab(t).Entries[0].Key,
		krb5Conf: "[libdefaults]\nudp_preference_limit = 1\n[realms]\nR = {\nkdc = " + listener.Addr().String() + "\n}\n"}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_ = k.serve(conn) // the client fails too
			conn.Close()
		}
	}()
	return k
}

func (k *fakeKDC) serve(conn net.Conn) error {
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	request := make([]byte, size)
	if _, err := io.ReadFull(conn, request); err != nil {
		return err
	}
	var (
		as       messages.ASReq
		tgs      messages.TGSReq
		response []byte
		reply    messages.KDCRepFields
		err      error
	)
	if as.Unmarshal(request) == nil {
		reply, err = k.issue(as.ReqBody, msgtype.KRB_AS_REP, keyusage.AS_REP_ENCPART)
		if err == nil {
			response, err = (&messages.ASRep{KDCRepFields: reply}).Marshal()
		}
	} else {
		err = tgs.Unmarshal(request)
		if err == nil {
			reply, err = k.issue(tgs.ReqBody, msgtype.KRB_TGS_REP, keyusage.TGS_REP_ENCPART_SESSION_KEY)
			if err == nil {
				response, err = (&messages.TGSRep{KDCRepFields: reply}).Marshal()
			}
		}
	}
	if err == nil {
		_, err = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
	}
	return err
}

func (k *fakeKDC) issue(request messages.KDCReqBody, kind int, usage uint32) (messages.KDCRepFields, error) {
	now := time.Unix(k.now.Load(), 0).UTC()
	part := messages.EncKDCRepPart{Key: k.key, Nonce: request.Nonce, Flags: types.NewKrbFlags(),
		AuthTime: now, EndTime: now.Add(ticketLifetime), SRealm: "R", SName: request.SName}
	if k.lacksFAST.Load() {
		types.SetFlag(&part.Flags, flags.EncPARep)
	}
	plain, err := part.Marshal()
	if err != nil {
		return messages.KDCRepFields{}, err
	}
	encrypted, err := crypto.GetEncryptedData(plain, k.key, usage, 1)
	if k.truncates.Load() {
		encrypted.Cipher = []byte{1}
	}
	return messages.KDCRepFields{PVNO: iana.PVNO, MsgType: kind, CRealm: "R", CName: request.CName, EncPart: encrypted,
		Ticket: messages.Ticket{TktVNO: iana.PVNO, Realm: "R", SName: request.SName, EncPart: encrypted}}, err
}

func TestTruncatedKDCResponseIsAnError(t *testing.T) {
	kdc := startKDC(t)
	synctest.Test(t, func(t *testing.T) {
		mechanism, err := keytabMechanism(t, kdc.krb5Conf)
		if err != nil {
			t.Fatal(err)
		}
		defer mechanism.(sasl.ClosingMechanism).Close()
		for _, step := range []struct {
			name                 string
			after                time.Duration
			truncates, wantError bool
		}{
			{"first authentication", 0, true, true},
			{"repaired KDC", 0, false, false},
			{"cached ticket that is due for renewal", ticketLifetime - time.Minute, true, false},
			{"expired ticket", 2 * time.Minute, true, true},
			{"expired ticket and repaired KDC", 0, false, false},
		} {
			kdc.truncates.Store(step.truncates)
			time.Sleep(step.after)
			kdc.now.Store(time.Now().Unix())
			_, _, err := mechanism.Authenticate(t.Context(), "broker:9092")
			if (err != nil) != step.wantError || err != nil && !strings.Contains(err.Error(), "malformed response") {
				t.Errorf("%s: error = %v, want a malformed response: %t", step.name, err, step.wantError)
			}
		}
	})
}

func TestKeytabLoginNeedsNoFAST(t *testing.T) {
	kdc := startKDC(t)
	kdc.lacksFAST.Store(true)
	kdc.now.Store(time.Now().Unix())
	mechanism, err := keytabMechanism(t, kdc.krb5Conf)
	if err != nil {
		t.Fatal(err)
	}
	defer mechanism.(sasl.ClosingMechanism).Close()
	if _, _, err := mechanism.Authenticate(t.Context(), "broker:9092"); err != nil {
		t.Error(err)
	}
}
