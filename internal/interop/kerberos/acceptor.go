// Package kerberos implements the server side of SASL GSSAPI (RFC 4752) for Kafka and ZooKeeper
// clients, using gokrb5. It needs only a keytab and never contacts the KDC.
//
// An Acceptor is shared between connections and creates one Login per authentication. A Login is
// not safe for concurrent use. All Acceptors of a process share one replay cache.
package kerberos

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/barnabas-mq/barnabas/internal/base/filecache"
)

// Config holds the server's identity and the rules that map client principals to user names.
type Config struct {
	Keytab    string // the file with the server's keys
	Principal string // such as kafka/host@EXAMPLE.COM
	Names     Names
}

// Acceptor authenticates clients. It is safe for concurrent use, and reloads a changed keytab.
type Acceptor struct {
	cfg     Config
	service types.PrincipalName
	realm   string
	keys    *filecache.Files[*keytab.Keytab]
}

// New reads the keytab.
func New(cfg Config, log *slog.Logger) (*Acceptor, error) {
	a := &Acceptor{cfg: cfg}
	a.service, a.realm = types.ParseSPNString(cfg.Principal)
	keys, err := cfg.read()
	if err != nil {
		return nil, err
	}
	a.keys = filecache.New(keys, "keytab", []string{cfg.Keytab}, log, func(*keytab.Keytab, time.Time) (*keytab.Keytab, error) { return cfg.read() })
	return a, nil
}

// Check verifies that the keytab is readable and has a key for the principal.
func (c Config) Check() error {
	_, err := c.read()
	return err
}

func (c Config) read() (*keytab.Keytab, error) {
	data, err := os.ReadFile(c.Keytab)
	if err != nil {
		return nil, fmt.Errorf("cannot read the keytab: %w", err)
	}
	keys := keytab.New()
	if keys.Unmarshal(data) != nil { // the error would leak the keys
		return nil, fmt.Errorf("%s is not a valid keytab", c.Keytab)
	}
	service, realm := types.ParseSPNString(c.Principal)
	for _, e := range keys.Entries {
		if e.Principal.Realm == realm && slices.Equal(e.Principal.Components, service.NameString) {
			return keys, nil
		}
	}
	return nil, fmt.Errorf("%s has no key for %s: list its principals with klist -k", c.Keytab, c.Principal)
}

// keyVersion is the version of the key to decrypt a ticket with: the ticket's own if the keytab has
// it, and otherwise the highest, as in Java. Keytabs from ktutil or ktpass often have the right key
// under another number.
func (a *Acceptor) keyVersion(keys *keytab.Keytab, ticket types.EncryptedData) (highest int) {
	for _, e := range keys.Entries {
		if e.Key.KeyType != ticket.EType || e.Principal.Realm != a.realm || !slices.Equal(e.Principal.Components, a.service.NameString) {
			continue
		}
		if ticket.KVNO == 0 || int(e.KVNO) == ticket.KVNO {
			return ticket.KVNO
		}
		highest = max(highest, int(e.KVNO))
	}
	return highest
}

// Client is an authenticated client.
type Client struct {
	Principal string // such as alice@EXAMPLE.COM
	User      string // Principal after mapping by Config.Names
}

func (a *Acceptor) client(parts []string, realm string) (Client, error) {
	if len(parts) == 0 || len(parts) > 2 || strings.ContainsAny(strings.Join(parts, "")+realm, "/@") {
		return Client{}, fmt.Errorf("principal %q must have the form name@REALM or name/host@REALM", principal(parts, realm))
	}
	user, err := a.cfg.Names.user(parts, realm, a.realm)
	return Client{Principal: principal(parts, realm), User: user}, err
}
