package certexpiry

import (
	"cmp"
	"fmt"
	"strings"
)

// uncoveredHosts describes the listeners whose certificate is not valid for their advertised host.
// It is no outage, because clients need not verify host names.
func (m *Monitor) uncoveredHosts() (warnings []string) {
	for _, s := range *m.reloaded.Load() {
		for _, l := range m.Config.Advertised {
			if s.name != listenerSource(l.Name) || s.Covers(l.Host) {
				continue
			}
			warnings = append(warnings, fmt.Sprintf("the certificate of %s does not cover its advertised host %s, "+
				"so clients that verify host names cannot connect. It covers %s. Replace it, or correct advertised.listeners",
				s.name, l.Host, cmp.Or(strings.Join(s.Names(), ", "), "no host")))
		}
	}
	return warnings
}

func listenerSource(listener string) string { return "listener " + listener }
