package cli

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-mq/barnabas/internal/clientauth"
	"github.com/barnabas-mq/barnabas/internal/machine"
)

// account holds a client's credentials and TLS settings.
type account struct {
	protocol       string         // security.protocol; empty: PLAINTEXT
	mechanism      string         // sasl.mechanism
	login          sasl.Mechanism // nil without SASL
	user, password string         // empty without password authentication
	tls            *tls.Config
	settings       map[string]string // every key of the file
}

// readAccount reads a file of client settings, as Kafka's tools take it: security.protocol, ssl.* and sasl.*.
// BARNABAS_CLIENT_ variables override them.
func readAccount(name string) (account, error) { return readAccountWith(name, os.Environ()) }

// ClientSettings returns the validated properties of a --command-config file, which may be "".
func ClientSettings(file string) (map[string]string, error) {
	who, err := readAccount(file)
	return who.settings, err
}

func readAccountWith(name string, environ []string) (who account, err error) {
	set, err := readClientSettings(name, environ)
	if err != nil {
		return who, usagef("--command-config: %v", err)
	}
	if name == "" && len(set) == 0 {
		return who, nil
	}
	auth, _, err := clientauth.Load(set)
	if err != nil {
		return who, Usage(fmt.Errorf("--command-config: %w", err))
	}
	return account{protocol: auth.Protocol, mechanism: auth.Mechanism, login: auth.SASL, user: auth.User, password: auth.Password, tls: auth.TLS, settings: set}, nil
}

const kafkaDialTimeout = 10 * time.Second // the default of franz-go

// securityOptions returns the franz-go dialer and SASL option for a client properties file.
func securityOptions(ctx context.Context, name string) (opts []kgo.Opt, err error) {
	who, err := readAccount(name)
	if err != nil {
		return nil, err
	}
	if who.login != nil {
		opts = append(opts, kgo.SASL(who.login))
	}
	return append(opts, kgo.Dialer(machine.Dialer(networkOf(ctx), kafkaDialTimeout, who.tls))), nil
}
