package connect

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
)

// Account holds a client's credentials and TLS settings.
type Account struct {
	Protocol       string         // security.protocol; empty: PLAINTEXT
	mechanism      string         // sasl.mechanism
	login          sasl.Mechanism // nil without SASL
	user, password string         // empty without password authentication
	TLS            *tls.Config
	Settings       map[string]string // every key of the file

	// notAuthenticated, if it is set, is called when a ZooKeeper server leaves the account's session anonymous.
	notAuthenticated func()
}

// ReadAccount reads a file of client settings, as Kafka's tools take it: security.protocol, ssl.* and sasl.*.
// BARNABAS_CLIENT_ variables override them.
func ReadAccount(name string) (Account, error) { return ReadAccountWith(name, os.Environ()) }

// ReadAccountWith is ReadAccount with the given environment.
func ReadAccountWith(name string, environ []string) (who Account, err error) {
	set, err := ReadSettings(name, environ)
	if err != nil {
		return who, cmdline.Usagef("--command-config: %v", err)
	}
	if name == "" && len(set) == 0 {
		return who, nil
	}
	auth, _, err := clientauth.Load(set)
	if err != nil {
		return who, cmdline.Usage(fmt.Errorf("--command-config: %w", err))
	}
	return Account{
		Protocol:  auth.Protocol,
		mechanism: auth.Mechanism,
		login:     auth.SASL,
		user:      auth.User,
		password:  auth.Password,
		TLS:       auth.TLS,
		Settings:  set,
	}, nil
}

// MaySendSecretsTo reports whether a request to host may carry a password or other credentials. TLS
// and loopback protect them. sasl.mechanism=PLAIN without TLS does not, but it is how users declare a
// network trusted: their own password already crosses it in plain text on every Kafka connection.
func (who Account) MaySendSecretsTo(host string) bool {
	return who.TLS != nil || IsLoopback(host) || who.mechanism == "PLAIN"
}

// KafkaDialTimeout is the default of franz-go.
const KafkaDialTimeout = 10 * time.Second

// SecurityOptions returns the franz-go dialer and SASL option for a client properties file.
func SecurityOptions(ctx context.Context, name string) (opts []kgo.Opt, err error) {
	who, err := ReadAccount(name)
	if err != nil {
		return nil, err
	}
	if who.login != nil {
		opts = append(opts, kgo.SASL(who.login))
	}
	return append(opts, kgo.Dialer(who.dialer(NetworkOf(ctx), KafkaDialTimeout))), nil
}
