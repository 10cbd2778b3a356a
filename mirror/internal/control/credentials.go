package control

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/clientauth"
	"github.com/barnabas-mq/barnabas/internal/javaconf"
	"github.com/barnabas-mq/barnabas/internal/mirror/api"
	"github.com/barnabas-mq/barnabas/mirror/internal/keyring"
	"github.com/barnabas-mq/barnabas/mirror/source"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// NewOpener decrypts credentials with a node's keys and resolves their references with its providers.
func NewOpener(keys *keyring.Ring, providers javaconf.Providers) source.Opener {
	return func(ctx context.Context, stored state.Secret) (state.Secret, error) {
		plain, err := keys.Open(ctx, stored)
		bundle, ok := withReferences(plain)
		if err != nil || !ok {
			return plain, err
		}
		for key, value := range bundle.Settings {
			if bundle.Settings[key], err = providers.ResolveRestricted(value); err != nil {
				return "", fmt.Errorf("%s: %w", key, err)
			}
		}
		resolved, err := json.Marshal(bundle)
		return state.Secret(resolved), err
	}
}

func withReferences(plain state.Secret) (b clientauth.Bundle, ok bool) {
	err := json.Unmarshal([]byte(plain), &b)
	return b, err == nil && b.References
}

func unencrypted(m *state.Mirror) bool {
	return m.Credentials != "" && m.Credentials != state.RemovedCredentials && !keyring.Sealed(m.Credentials)
}

// protect encrypts the credentials of a mirror that is about to be stored, if all nodes can
// decrypt them.
func (s *Service) protect(ctx context.Context, m *state.Mirror, dryRun bool, resp *api.Response) (err error) {
	const remedy = "upgrade all nodes, then run `barnabas cluster level`"
	_, references := withReferences(m.Credentials)
	switch old := s.View().Level() < state.Release03Level; {
	case !unencrypted(m):
	case old && references:
		return fmt.Errorf("references to the nodes' config providers need feature level %d: %s", state.Release03Level, remedy)
	case old:
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("credentials are stored unencrypted below feature level %d: %s", state.Release03Level, remedy))
	case !dryRun:
		m.Credentials, err = s.Keys.Seal(ctx, m.Credentials)
	}
	return err
}

// encryptStored encrypts the credentials that were stored below Release03Level.
func (s *Service) encryptStored(ctx context.Context) {
	v := s.View()
	for _, stored := range v.Mirrors() {
		if v.Level() < state.Release03Level || !unencrypted(stored) {
			continue
		}
		m := *stored
		err := s.protect(ctx, &m, false, &api.Response{})
		if err == nil {
			err = s.commit(ctx, m.Put())
		}
		if err == nil {
			s.Log.Warn("encrypted a mirror's credentials; older metadata files may still hold them unencrypted, so change them at the source", "mirror", m.Name)
		} else if ctx.Err() == nil {
			s.Log.Warn("failed to encrypt a mirror's credentials; retrying", "mirror", m.Name, "error", err)
		}
	}
}
