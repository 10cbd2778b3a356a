package clientauth

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
)

// keytabMechanism loads the credentials of alice@R as a broker does for a mirror.
func keytabMechanism(t *testing.T, krb5Conf string) (sasl.Mechanism, error) {
	t.Helper()
	keys := keytab.New()
	if err := keys.AddEntry("alice", "R", "secret", time.Unix(1e9, 0), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	data, err := keys.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return loader{Bundle: Bundle{
		Settings: map[string]string{"sasl.kerberos.service.name": "kafka", "sasl.kerberos.keytab": "keytab", "sasl.kerberos.principal": "alice@R"},
		Files:    map[string][]byte{"krb5.conf": []byte(krb5Conf), "keytab": data},
	}}.kerberos()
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

// startKDC returns the address of a server that sends the response to its first client.
func startKDC(t *testing.T, response []byte) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() { // the client reports any error
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
		_, _ = io.Copy(io.Discard, conn)
	}()
	return listener.Addr().String()
}

func TestTruncatedKDCResponseIsAnError(t *testing.T) {
	alice := types.NewPrincipalName(1, "alice")
	truncated := types.EncryptedData{EType: etypeID.AES256_CTS_HMAC_SHA1_96, KVNO: 1, Cipher: []byte{1}}
	reply := messages.ASRep{KDCRepFields: messages.KDCRepFields{
		PVNO: iana.PVNO, MsgType: msgtype.KRB_AS_REP, CRealm: "R", CName: alice, EncPart: truncated,
		Ticket: messages.Ticket{TktVNO: iana.PVNO, Realm: "R", SName: alice, EncPart: truncated},
	}}
	response, err := reply.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	kdc := startKDC(t, response)
	mechanism, err := keytabMechanism(t, "[libdefaults]\nudp_preference_limit = 1\n[realms]\nR = {\nkdc = "+kdc+"\n}\n")
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = mechanism.Authenticate(t.Context(), kdc)
	if want := "KDC"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one with %q", err, want)
	}
}
