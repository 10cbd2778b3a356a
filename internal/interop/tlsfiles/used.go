package tlsfiles

import (
	"crypto/x509"
	"sync"
)

// usedAuthorities is the set of trusted certificates, in DER, that have verified a client on any port
// of this process. Clients cannot make it larger than the trust stores.
var usedAuthorities sync.Map

// noteUsed records the trusted certificates at which a client's chains end.
func noteUsed(chains [][]*x509.Certificate) {
	for _, chain := range chains {
		usedAuthorities.LoadOrStore(string(chain[len(chain)-1].Raw), struct{}{})
	}
}

// HasVerifiedClient reports whether a trusted certificate has verified a client since the process started.
func HasVerifiedClient(ca *x509.Certificate) bool {
	_, used := usedAuthorities.Load(string(ca.Raw))
	return used
}
