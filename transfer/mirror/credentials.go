package mirror

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/interop/clientauth"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// A mirror's credentials are a clientauth.Bundle in JSON: the client properties of --from-config. They are
// stored in the metadata, encrypted with a key of the keyring. A bundle with
// References has placeholders that each node resolves with its own config providers.

// NewOpener decrypts credentials with a node's keys and resolves their references with its providers.
// It also reads the current OAuth token from a file that the providers allow.
func NewOpener(keys *Keyring, providers javaconf.Providers) source.Opener {
	return func(ctx context.Context, stored state.Secret) (state.Secret, error) {
		plain, err := keys.Open(ctx, stored)
		bundle := parseBundle(plain)
		if _, hasTokenFile := bundle.TokenFile(); err != nil || !bundle.References && !hasTokenFile {
			return plain, err
		}
		if bundle.References {
			for key, value := range bundle.Settings {
				if bundle.Settings[key], err = providers.ResolveRestricted(value); err != nil {
					return "", fmt.Errorf("%s: %w", key, err)
				}
			}
		}
		// The token is sent to a server that the mirror's author chose, so this node reads the file
		// only if its own configuration allows that. Otherwise the uploaded token is used.
		if path, ok := bundle.TokenFile(); ok && providers.AllowsFile(path) {
			if bundle, err = bundle.WithCurrentToken(); err != nil {
				return "", err
			}
		}
		resolved, err := json.Marshal(bundle)
		return state.Secret(resolved), err
	}
}

// parseBundle returns the zero Bundle for credentials that are absent, encrypted or malformed.
func parseBundle(plain state.Secret) (b clientauth.Bundle) {
	if json.Unmarshal([]byte(plain), &b) != nil {
		return clientauth.Bundle{}
	}
	return b
}

// unencrypted reports whether a mirror has credentials in plain text. RemovedCredentials stands for those
// that a backup has omitted.
func unencrypted(m *state.Mirror) bool {
	return m.Credentials != "" && m.Credentials != state.RemovedCredentials && !isEncrypted(m.Credentials)
}

// protect encrypts the credentials of a mirror that is about to be stored.
func (s *Service) protect(ctx context.Context, m *state.Mirror, dryRun bool, resp *mirrorapi.Response) (err error) {
	bundle := parseBundle(m.Credentials)
	if path, ok := bundle.TokenFile(); ok {
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("the mirror stops when the uploaded OAuth token expires, unless every node has a current one in %s "+
			"and lists that file in a config provider's param.allowed.paths", path))
	}
	if unencrypted(m) && !dryRun {
		m.Credentials, err = s.Keys.Seal(ctx, m.Credentials)
	}
	return err
}

// encryptStored encrypts the credentials that were stored below feature level 7.
func (s *Service) encryptStored(ctx context.Context) {
	for _, stored := range s.View().Mirrors() {
		if !unencrypted(stored) {
			continue
		}
		m := *stored
		err := s.protect(ctx, &m, false, &mirrorapi.Response{})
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
