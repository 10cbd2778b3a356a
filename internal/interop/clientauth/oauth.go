package clientauth

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

const (
	tokenURLKey = "sasl.oauthbearer.token.endpoint.url"
	// tokenPurpose is the key of a token file's contents in Bundle.Files.
	tokenPurpose = "token"
)

// ErrNoToken means that an OAuth token could not be read or requested.
var ErrNoToken = errors.New("cannot get an OAuth token")

func (b Bundle) usesOAuth() bool {
	return strings.HasPrefix(strings.ToUpper(b.Settings["security.protocol"]), "SASL_") && b.Settings["sasl.mechanism"] == "OAUTHBEARER"
}

// TokenFile returns the path of the OAuth token, if the bundle takes one from a file.
func (b Bundle) TokenFile() (path string, ok bool) {
	path, ok = strings.CutPrefix(b.Settings[tokenURLKey], "file:")
	return strings.TrimPrefix(path, "//"), ok && b.usesOAuth()
}

// WithCurrentToken returns the bundle with the contents that its token file has on this machine.
// For a bundle from another machine, the caller must check that TokenFile may be disclosed.
func (b Bundle) WithCurrentToken() (Bundle, error) {
	path, ok := b.TokenFile()
	if !ok {
		return b, nil
	}
	files := map[string][]byte{}
	maps.Copy(files, b.Files)
	b.Files = files
	_, err := loader{b, true}.read(tokenPurpose, filepath.Clean(path))
	return b, err
}

// RequestsTokens reports whether the bundle gets its OAuth tokens from an identity provider.
func (b Bundle) RequestsTokens() bool {
	_, fromFile := b.TokenFile()
	return b.usesOAuth() && !fromFile
}

// tokenSource returns a current token. It is called for every authentication.
type tokenSource func(context.Context) (string, error)

func (l loader) oauthBearer() (sasl.Mechanism, error) {
	source, err := l.tokenSource()
	if err != nil {
		return nil, err
	}
	extensions, err := l.saslExtensions()
	if err != nil {
		return nil, err
	}
	return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := source(ctx)
		if err != nil {
			return oauth.Auth{}, fmt.Errorf("%w: %w", ErrNoToken, err)
		}
		return oauth.Auth{Token: strings.TrimSpace(token), Extensions: extensions}, nil
	}), nil
}

func (l loader) tokenSource() (tokenSource, error) {
	path, fromFile := l.TokenFile()
	if !fromFile {
		endpoint, err := l.tokenEndpoint()
		if err != nil {
			return nil, err
		}
		return endpoint.token, nil
	}
	// A local loader reads the file here only to put it in the bundle. If that fails, each authentication
	// tries again.
	if bundled, err := l.read(tokenPurpose, path); !l.local {
		return func(context.Context) (string, error) { return textfile.Decode(bundled) }, err
	}
	// A local token may be renewed between connections.
	return func(context.Context) (string, error) { return textfile.Read(path) }, nil
}

// saslExtensions returns the extensions of KIP-342, in Java's or librdkafka's notation.
func (l loader) saslExtensions() (map[string]string, error) {
	extensions := map[string]string{}
	for option, value := range l.jaasOptions() {
		if name, ok := strings.CutPrefix(option, "extension_"); ok {
			extensions[name] = value
		}
	}
	for pair := range strings.SplitSeq(l.Settings["sasl.oauthbearer.extensions"], ",") {
		if name, value, ok := strings.Cut(strings.TrimSpace(pair), "="); ok {
			extensions[name] = value
		} else if name != "" {
			return nil, errors.New("sasl.oauthbearer.extensions must have the form name=value,name=value")
		}
	}
	return extensions, nil
}
