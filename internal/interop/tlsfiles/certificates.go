package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/filecache"
)

// Certificates are the public contents of a key store and a trust store.
type Certificates struct {
	Own     []*x509.Certificate // the chains of all keys, starting with the preferred leaf
	Leaves  []*x509.Certificate // the first of each chain
	Trusted []*x509.Certificate
}

// AsksForCertificates reports whether a server verifies clients with its trust store.
func (c Config) AsksForCertificates() bool { return c.ClientAuth != "" && c.ClientAuth != "none" }

// Certificates reads the stores that are configured.
func (c Config) Certificates() (out Certificates, err error) {
	if c.KeyStore.Location != "" || c.KeyStore.PEM != "" {
		identities, err := c.KeyStore.identities(c.KeyPassword)
		if err != nil {
			return out, err
		}
		for _, identity := range identities {
			out.Own = append(out.Own, Chain(identity)...)
			out.Leaves = append(out.Leaves, identity.Leaf)
		}
	}
	if c.TrustStore.Location != "" || c.TrustStore.PEM != "" {
		out.Trusted, err = c.TrustStore.trusted()
	}
	return out, err
}

// Chain returns a leaf and its issuers, or only the leaf if an issuer cannot be parsed.
func Chain(c tls.Certificate) []*x509.Certificate {
	chain, err := x509.ParseCertificates(bytes.Join(c.Certificate, nil))
	if err != nil {
		return []*x509.Certificate{c.Leaf}
	}
	return chain
}

// serverCertificates reads the certificates that Server would use.
func (c Config) serverCertificates() (Certificates, error) {
	if c.Refresh != nil {
		if err := c.Refresh(&c); err != nil {
			return Certificates{}, err
		}
	}
	if !c.AsksForCertificates() {
		c.TrustStore = Store{}
	}
	return c.Certificates()
}

// WatchServer follows the certificates of a Server with this configuration, also before its port
// opens. Like the server, it keeps the previous ones if the new files are invalid or expired.
func WatchServer(c Config) (*filecache.Files[Certificates], error) {
	first, err := c.serverCertificates()
	if err != nil {
		return nil, err
	}
	silent := slog.New(slog.DiscardHandler) // the server logs the reloads
	return filecache.New(first, "certificates", c.fileNames(), silent, func(old Certificates, at time.Time) (Certificates, error) {
		next, err := c.serverCertificates()
		if err == nil && len(old.Own) > 0 && len(next.Own) > 0 && leafExpired(old.Own[0], at) == nil {
			err = leafExpired(next.Own[0], at)
		}
		return next, err
	}), nil
}
