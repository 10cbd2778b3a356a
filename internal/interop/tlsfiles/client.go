package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// Client builds a client TLS configuration. anyHost disables host name verification, like an empty
// ssl.endpoint.identification.algorithm.
func Client(c Config, anyHost bool) (*tls.Config, error) {
	out := &tls.Config{}
	var err error
	if out.MinVersion, out.MaxVersion, err = c.protocols(); err != nil {
		return nil, err
	}
	if c.KeyStore.Location != "" || c.KeyStore.PEM != "" {
		if out.Certificates, err = c.KeyStore.identities(c.KeyPassword); err != nil {
			return nil, fmt.Errorf("ssl.keystore: %w", err)
		}
	}
	if c.TrustStore.Location != "" || c.TrustStore.PEM != "" { // otherwise use the system's roots
		trusted, err := c.TrustStore.trusted()
		if err != nil {
			return nil, fmt.Errorf("ssl.truststore: %w", err)
		}
		out.RootCAs = x509.NewCertPool()
		for _, ca := range trusted {
			out.RootCAs.AddCert(ca)
		}
	}
	if anyHost {
		out.InsecureSkipVerify = true // VerifyConnection still checks the chain
		out.VerifyConnection = func(s tls.ConnectionState) error {
			between := x509.NewCertPool()
			for _, c := range s.PeerCertificates[1:] {
				between.AddCert(c)
			}
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: out.RootCAs, Intermediates: between})
			return err
		}
	}
	return out, nil
}
