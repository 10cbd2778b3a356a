package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var errUnusableCredentials = errors.New("this node cannot use the mirror's credentials")

// Opener turns a mirror's stored credentials into a plain clientauth.Bundle in JSON. A nil Opener
// takes them as they are.
type Opener func(context.Context, state.Secret) (state.Secret, error)

// Dial decrypts a stored mirror's credentials and connects to its source.
func (open Opener) Dial(ctx context.Context, m *state.Mirror, extra ...kgo.Opt) (c *Client, err error) {
	opened := *m
	if open != nil {
		if opened.Credentials, err = open(ctx, m.Credentials); err != nil {
			return nil, fmt.Errorf("%w: %w", errUnusableCredentials, err)
		}
	}
	if c, err = Dial(ctx, &opened, extra...); err == nil {
		c.mirror = m // for Serves
	}
	return c, err
}
