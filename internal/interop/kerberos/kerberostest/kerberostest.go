// Package kerberostest issues Kerberos tickets without a KDC, for the tests of the ports that accept them.
package kerberostest

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/barnabas-mq/barnabas/internal/interop/kerberos"
)

// Realm is the realm of the service and of all users.
const Realm = "EXAMPLE.COM"

const (
	service    = "kafka/host"
	encryption = etypeID.AES128_CTS_HMAC_SHA1_96
)

// Service accepts the tickets of Tokens. It maps each principal to its first component.
type Service struct {
	Acceptor *kerberos.Acceptor
	keys     *keytab.Keytab
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// NewService writes a keytab to a temporary directory.
func NewService(t testing.TB) Service {
	t.Helper()
	keys := keytab.New()
	must(t, keys.AddEntry(service, Realm, "secret", time.Unix(1e9, 0), 1, encryption))
	data, err := keys.Marshal()
	must(t, err)
	file := filepath.Join(t.TempDir(), "keytab")
	must(t, os.WriteFile(file, data, 0o600))
	names, err := kerberos.ParseNames([]string{"DEFAULT"})
	must(t, err)
	acceptor, err := kerberos.New(kerberos.Config{Keytab: file, Principal: service + "@" + Realm, Names: names}, slog.New(slog.DiscardHandler))
	must(t, err)
	return Service{Acceptor: acceptor, keys: keys}
}

// Tokens returns the client's two messages of a GSSAPI exchange without mutual authentication.
func (s Service) Tokens(t testing.TB, user string) (ticket, securityLayer []byte) {
	t.Helper()
	now := time.Now().UTC()
	end := now.Add(time.Hour)
	client := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, user)
	server := types.NewPrincipalName(nametype.KRB_NT_SRV_INST, service)
	issued, sessionKey, err := messages.NewTicket(client, Realm, server, Realm, types.NewKrbFlags(), s.keys, encryption, 1, now, now, end, end)
	must(t, err)
	authenticator, err := types.NewAuthenticator(Realm, client)
	must(t, err)
	request, err := messages.NewAPReq(issued, sessionKey, authenticator)
	must(t, err)
	message, err := request.Marshal()
	must(t, err)
	mechanism, err := asn1.Marshal(gssapi.OIDKRB5.OID())
	must(t, err)

	const noSecurityLayer = 1
	choice, err := gssapi.NewInitiatorWrapToken([]byte{noSecurityLayer, 0, 0, 0}, sessionKey)
	must(t, err)
	securityLayer, err = choice.Marshal()
	must(t, err)
	tokenID := []byte{1, 0} // of an AP-REQ (RFC 4121)
	return asn1tools.AddASNAppTag(slices.Concat(mechanism, tokenID, message), 0), securityLayer
}
