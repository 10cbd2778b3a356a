// Package chain checks the certificates that a stranger shows, at a cost that he does not choose.
//
// crypto/x509 goes from his certificate up, by keys that are his: five certificates that have signed each other make a hundred signatures to check,
// with keys as large as he likes. Here the way is from the authorities down, so each signature is checked by a key that is trusted already.
package chain

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// longest is how many certificates are looked at. Java refuses longer chains.
const maxChainLength = 10

// Roots are the authorities that are trusted.
type Roots struct {
	Pool *x509.CertPool
	all  []*x509.Certificate
}

// Trust makes Roots of them.
func Trust(authorities []*x509.Certificate) Roots {
	return Roots{pool(authorities), authorities}
}

func pool(certs []*x509.Certificate) *x509.CertPool {
	p := x509.NewCertPool()
	for _, c := range certs {
		p.AddCert(c)
	}
	return p
}

// Verify checks the first certificate. The others may lead from it to an authority, in any order. The errors are those of crypto/x509.
func (r Roots) Verify(shown []*x509.Certificate, at time.Time, usage x509.ExtKeyUsage) error {
	between := r.trustedIntermediates(shown[1:min(len(shown), maxChainLength)])
	_, err := shown[0].Verify(x509.VerifyOptions{Roots: r.Pool, Intermediates: pool(between), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

// vouched are those that an authority has signed, or one that is vouched for.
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
