package certs

import (
	"cmp"
	"fmt"
	"strings"
)

// UncoveredHosts describes the listeners whose certificate is not valid for their advertised host.
// It is no outage, because clients need not verify host names.
func (m *ExpiryMonitor) UncoveredHosts() (listeners []string) {
	for _, s := range *m.reloaded.Load() {
		for _, l := range m.Config.Advertised {
			if s.name != listenerSource(l.Name) || s.Covers(l.Host) {
				continue
			}
			listeners = append(listeners, fmt.Sprintf("%s (%s, but it covers %s)",
				s.name, l.Host, cmp.Or(strings.Join(s.Names(), ", "), "no host")))
		}
	}
	return listeners
}

// hostWarnings returns UncoveredHosts as log messages.
func (m *ExpiryMonitor) hostWarnings() (warnings []string) {
	for _, listener := range m.UncoveredHosts() {
		warnings = append(warnings, "the certificate does not cover the advertised host of "+listener+
			". Only clients that verify host names are affected")
	}
	return warnings
}

func listenerSource(listener string) string { return "listener " + listener }
