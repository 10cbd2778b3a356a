package clientauth

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// tokenEndpointPeer prefixes the purposes of the files for an OAuth token endpoint.
const tokenEndpointPeer = "token endpoint "

// Certificates returns the certificates for the brokers and the token endpoint. It omits stores that
// cannot be read, which Open reports.
func (b Bundle) Certificates() (all tlsfiles.Certificates) {
	add := func(l loader, peer string) {
		if stores, err := l.stores(peer); err == nil {
			found, _ := stores.Certificates()
			all.Own, all.Trusted = append(all.Own, found.Own...), append(all.Trusted, found.Trusted...)
		}
	}
	l := loader{Bundle: b}
	if strings.HasSuffix(strings.ToUpper(b.Settings["security.protocol"]), "SSL") {
		add(l, "")
	}
	add(loader{Settings: l.jaasOptions(), Files: b.Files}, tokenEndpointPeer)
	return all
}
