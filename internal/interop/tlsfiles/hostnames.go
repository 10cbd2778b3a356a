package tlsfiles

import (
	"crypto/x509"
	"net/netip"
	"slices"
	"strings"
)

// Covers reports whether a Java client that verifies host names accepts one of the leaves for host.
// Unlike Go, Java and OpenSSL also accept a common name, and a wildcard for part of a label.
func (c Certificates) Covers(host string) bool {
	return slices.ContainsFunc(c.Leaves, func(leaf *x509.Certificate) bool {
		if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
			return leaf.VerifyHostname(ip.WithZone("").String()) == nil
		}
		return slices.ContainsFunc(hostNames(leaf), func(pattern string) bool { return matchesHost(pattern, host) })
	})
}

// Names lists the host names and IP addresses of the leaves.
func (c Certificates) Names() (all []string) {
	for _, leaf := range c.Leaves {
		for _, name := range hostNames(leaf) {
			all = append(all, "DNS:"+name)
		}
		for _, ip := range leaf.IPAddresses {
			all = append(all, "IP:"+ip.String())
		}
	}
	return all
}

// hostNames returns the common name only in the absence of DNS names (RFC 2818, section 3.1).
func hostNames(leaf *x509.Certificate) []string {
	if len(leaf.DNSNames) == 0 && leaf.Subject.CommonName != "" {
		return []string{leaf.Subject.CommonName}
	}
	return leaf.DNSNames
}

// matchesHost compares label by label, so a wildcard never spans a dot.
func matchesHost(pattern, host string) bool {
	labels := func(name string) []string { return strings.Split(strings.ToLower(strings.TrimSuffix(name, ".")), ".") }
	return slices.EqualFunc(labels(pattern), labels(host), func(want, got string) bool {
		prefix, suffix, wildcard := strings.Cut(want, "*")
		if !wildcard {
			return want == got
		}
		rest, ok := strings.CutPrefix(got, prefix)
		return ok && strings.HasSuffix(rest, suffix)
	})
}
