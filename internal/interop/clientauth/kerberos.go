package clientauth

// gokrb5 panics on some files and KDC responses. Brokers use it to reach a mirror's source, so these
// wrappers turn each panic into an error.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

// recoverAs must be deferred. It replaces a panic with an error that begins with message.
func recoverAs(err *error, message string) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("%s (%v)", message, cause)
	}
}

func parseKrb5Conf(text string) (_ *config.Config, err error) {
	defer recoverAs(&err, "cannot parse the file: put each setting and each closing brace on its own line")
	conf, err := config.NewFromString(withoutNestedBlocks(text))
	if _, ok := errors.AsType[config.UnsupportedDirective](err); ok {
		return conf, nil // a Kerberos 4 setting, which the parser has skipped
	}
	return conf, err
}

// withoutNestedBlocks removes the blocks inside a realm, such as auth_to_local_names. A client needs
// none of them, and gokrb5 panics at their closing brace.
func withoutNestedBlocks(text string) string {
	var kept strings.Builder
	depth := 0
	for line := range strings.Lines(text) {
		code := line
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			code = line[:comment]
		}
		code = strings.TrimSpace(code)
		switch {
		case strings.HasPrefix(code, "["): // a section header
			depth = 0
		case strings.HasSuffix(code, "{"):
			depth++
		}
		if depth <= 1 {
			kept.WriteString(line)
		}
		if strings.HasSuffix(strings.TrimSuffix(code, "*"), "}") && !strings.Contains(code, "{") {
			depth--
		}
	}
	return kept.String()
}

func loadTicketCache(file string) (_ *credentials.CCache, err error) {
	defer recoverAs(&err, file+" is empty or corrupt")
	return credentials.LoadCCache(file)
}

// gssapiMechanism is franz-go's mechanism, guarded against malformed responses of the KDC. It is safe
// for concurrent use.
//
// A client that logs in by itself renews its ticket-granting ticket (TGT) on its own goroutine, where no
// panic can be recovered. One that is made from a ticket cache does not, so only such clients are used.
type gssapiMechanism struct {
	service string
	logIn   func() (*kerberosLogin, error) // nil without a keytab
	current atomic.Pointer[kerberosLogin]  // nil before the first logIn
}

// kerberosLogin is a client with a TGT.
type kerberosLogin struct {
	client *client.Client
	aging  time.Time // from when a failure may be due to the TGT's expiry
}

var _ sasl.ClosingMechanism = (*gssapiMechanism)(nil)

const malformedResponse = "the KDC sent a malformed response: check the kdc settings in krb5.conf"

func gssapiWithTicketCache(cache *credentials.CCache, conf *config.Config, service string) (sasl.Mechanism, error) {
	c, err := client.NewFromCCache(cache, conf)
	if err != nil {
		return nil, err
	}
	m := &gssapiMechanism{service: service}
	m.current.Store(&kerberosLogin{client: c})
	return m, nil
}

func gssapiWithKeytab(user, realm string, keys *keytab.Keytab, conf *config.Config, service string) sasl.Mechanism {
	return &gssapiMechanism{service: service, logIn: func() (*kerberosLogin, error) {
		// gokrb5 cannot use FAST, yet by default rejects a KDC that does not offer it, such as Active Directory.
		return requestTGT(client.NewWithKeytab(user, realm, keys, conf, client.DisablePAFXFAST(true)))
	}}
}

// requestTGT does what kinit does, with a ticket cache in memory.
func requestTGT(c *client.Client) (_ *kerberosLogin, err error) {
	defer recoverAs(&err, malformedResponse)
	if _, err := c.IsConfigured(); err != nil {
		return nil, err
	}
	realm, name := c.Credentials.Domain(), c.Credentials.CName()
	request, err := messages.NewASReqForTGT(realm, c.Config, name)
	if err != nil {
		return nil, err
	}
	reply, err := c.ASExchange(realm, request, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot get a ticket for %s@%s: %w", name.PrincipalNameString(), realm, err)
	}
	granted := reply.DecryptedEncPart
	tgt := &credentials.Credential{Key: granted.Key, AuthTime: granted.AuthTime, EndTime: granted.EndTime}
	if tgt.Ticket, err = reply.Ticket.Marshal(); err != nil {
		return nil, err
	}
	tgt.Server.Realm, tgt.Server.PrincipalName = realm, request.ReqBody.SName
	cache := &credentials.CCache{Credentials: []*credentials.Credential{tgt}}
	cache.DefaultPrincipal.Realm, cache.DefaultPrincipal.PrincipalName = realm, name
	cached, err := client.NewFromCCache(cache, c.Config)
	return &kerberosLogin{cached, time.Now().Add(time.Until(granted.EndTime) / 2)}, err
}

func (*gssapiMechanism) Name() string { return "GSSAPI" }

// Authenticate replaces the TGT only after a failure, so cached tickets outlast an outage of the KDC.
func (m *gssapiMechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	if login := m.current.Load(); login != nil {
		session, token, err := login.authenticate(ctx, m.service, host)
		// A new TGT can help only if there is a keytab, and half of the old one's lifetime has passed.
		if err == nil || m.logIn == nil || time.Now().Before(login.aging) {
			return session, token, err
		}
	}
	login, err := m.logIn()
	if err != nil {
		return nil, nil, err
	}
	m.current.Store(login)
	return login.authenticate(ctx, m.service, host)
}

func (l *kerberosLogin) authenticate(ctx context.Context, service, host string) (_ sasl.Session, _ []byte, err error) {
	defer recoverAs(&err, malformedResponse)
	return kerberos.Auth{Client: l.client, Service: service}.AsMechanism().Authenticate(ctx, host)
}

// Close stops the renewal of TGTs for other realms.
func (m *gssapiMechanism) Close() {
	if login := m.current.Load(); login != nil {
		login.client.Destroy()
	}
}
