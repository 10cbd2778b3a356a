package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var errUnusableCredentials = errors.New("this node cannot use the mirror's credentials")

// Opener turns a mirror's stored credentials into a plain clientauth.Bundle in JSON. A nil Opener
// takes them as they are.
type Opener func(context.Context, state.Secret) (state.Secret, error)

// Dial decrypts a stored mirror's credentials and connects to its source.
func (open Opener) Dial(ctx context.Context, m *state.Mirror, extra ...kgo.Opt) (*Client, error) {
	return open.DialOn(ctx, nil, m, extra...)
}

// DialOn is Dial through the given network. nil means machine.TCP.
func (open Opener) DialOn(ctx context.Context, network machine.Network, m *state.Mirror, extra ...kgo.Opt) (*Client, error) {
	credentials, err := open.bundle(ctx, m.Credentials)
	if err != nil {
		return nil, err
	}
	return connector{m, credentials, open, cmp.Or(network, machine.TCP())}.dial(ctx, extra)
}

func (open Opener) bundle(ctx context.Context, credentials state.Secret) (b clientauth.Bundle, err error) {
	if open != nil {
		if credentials, err = open(ctx, credentials); err != nil {
			return b, fmt.Errorf("%w: %w", errUnusableCredentials, err)
		}
	}
	if credentials == state.RemovedCredentials {
		return b, errNoCredentials
	}
	if credentials != "" && json.Unmarshal([]byte(credentials), &b) != nil {
		return b, errors.New("the stored credentials are malformed")
	}
	return b, nil
}

// renewedToken is OAUTHBEARER with a token file. It opens the credentials for every authentication,
// so that a long-lived client sees the file's current token.
type renewedToken struct {
	open   Opener
	stored state.Secret
}

func (renewedToken) Name() string { return "OAUTHBEARER" }

func (r renewedToken) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	credentials, err := r.open.bundle(ctx, r.stored)
	if err != nil {
		return nil, nil, err
	}
	auth, err := credentials.Open()
	if err != nil || auth.SASL == nil {
		return nil, nil, errors.Join(errUnusableCredentials, err)
	}
	return auth.SASL.Authenticate(ctx, host)
}
