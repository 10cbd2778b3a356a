package doctor

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// WhereCertificates is the Where of the finding about certificates.
const WhereCertificates = "Certificates"

// uncoveredHosts reports the certificates that do not cover their advertised host, in one finding. It leaves the
// cluster page's verdict alone, because a cluster whose clients do not verify host names is healthy.
func (a *advice) uncoveredHosts(reports []Report) {
	var listeners []string
	for _, r := range reports {
		for _, listener := range r.UncoveredHosts {
			listeners = append(listeners, fmt.Sprintf("broker %d's %s", r.Broker, listener))
		}
	}
	if len(listeners) > 0 {
		a.addAboutNodes(adminapi.SeverityWarning, WhereCertificates, "The certificate does not cover the advertised host of %s. "+
			"Only clients that verify host names are affected: they cannot connect. "+
			"If you have any, replace the certificate or correct advertised.listeners.", display.Abbreviate(listeners))
	}
}
