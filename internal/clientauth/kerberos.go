package clientauth

// gokrb5 panics on some files and KDC responses. Brokers use it to reach a mirror's source, so these
// wrappers turn each panic into an error.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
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

// gssapiMechanism is franz-go's mechanism, guarded against malformed responses of the KDC.
type gssapiMechanism struct {
	sasl.Mechanism
	client *client.Client
}

var _ sasl.ClosingMechanism = gssapiMechanism{}

func newGSSAPI(c *client.Client, service string) sasl.Mechanism {
	return gssapiMechanism{kerberos.Auth{Client: c, Service: service}.AsMechanism(), c}
}

func (m gssapiMechanism) Authenticate(ctx context.Context, host string) (_ sasl.Session, _ []byte, err error) {
	defer recoverAs(&err, "the KDC sent a malformed response: check the kdc settings in krb5.conf")
	return m.Mechanism.Authenticate(ctx, host)
}

// Close stops the renewal of tickets.
func (m gssapiMechanism) Close() { m.client.Destroy() }
