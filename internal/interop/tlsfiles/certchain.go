package tlsfiles

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// This file verifies untrusted certificate chains with bounded work.
//
// crypto/x509 builds paths upwards from the leaf, using keys that the peer supplies: five
// cross-signed certificates force a hundred signature checks with arbitrarily large keys. Roots
// works downwards from the CAs instead, so each signature is checked with a key that is already
// trusted. It is safe for concurrent use.

// maxChainLength is the number of certificates considered. Java rejects longer chains.
const maxChainLength = 10

// Roots is a set of trusted certificate authorities.
type Roots struct {
	Pool *x509.CertPool
	all  []*x509.Certificate
}

// TrustRoots returns Roots for the given CA certificates.
func TrustRoots(authorities []*x509.Certificate) Roots {
	return Roots{pool(authorities), authorities}
}

func pool(certs []*x509.Certificate) *x509.CertPool {
	p := x509.NewCertPool()
	for _, c := range certs {
		p.AddCert(c)
	}
	return p
}

// Verify verifies the leaf shown[0]. The other certificates are candidate intermediates, in any
// order. Errors come from crypto/x509.
func (r Roots) Verify(shown []*x509.Certificate, at time.Time, usage x509.ExtKeyUsage) error {
	_, err := r.Chains(shown, at, usage)
	return err
}

// Chains is Verify, and returns the valid chains. Each leads from the leaf to one of the roots.
func (r Roots) Chains(shown []*x509.Certificate, at time.Time, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	between := r.trustedIntermediates(shown[1:min(len(shown), maxChainLength)])
	return shown[0].Verify(x509.VerifyOptions{Roots: r.Pool, Intermediates: pool(between), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage}})
}

// trustedIntermediates returns the certificates signed by a root, directly or transitively.
func (r Roots) trustedIntermediates(shown []*x509.Certificate) []*x509.Certificate {
	known := slices.Clone(r.all)
	for i := 0; i < len(known); i++ {
		for _, c := range shown {
			if bytes.Equal(c.RawIssuer, known[i].RawSubject) && !slices.ContainsFunc(known, c.Equal) && c.CheckSignatureFrom(known[i]) == nil {
				known = append(known, c)
			}
		}
	}
	return known[len(r.all):]
}
