package certs

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/internal/cluster/peer/trust"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
)

// A source is one use of certificates, such as a listener. Its Own is the chain that the node presents, leaf
// first, and Trusted holds the certificates with which it verifies others. It is managed if the cluster
// renews them.

const (
	// notice is how long before its expiry a certificate is reported, and urgentNotice when that becomes
	// critical. Each is capped at a share of the lifetime, since issuers usually renew with a third left.
	notice, noticeDivisor       = 30 * 24 * time.Hour, 4
	urgentNotice, urgentDivisor = 7 * 24 * time.Hour, 10
	// managedNotice replaces notice for a certificate that the cluster renews with a third of its lifetime left.
	managedNotice = trust.Lifetime/3 - time.Hour
)

// all returns each certificate of the source once.
func (s source) all() (out []*x509.Certificate) {
	for _, c := range slices.Concat(s.Own, s.Trusted) {
		if !slices.ContainsFunc(out, c.Equal) {
			out = append(out, c)
		}
	}
	return out
}

// urgency is the value of barnabas_certificate_expiry_urgency.
type urgency int

const (
	healthy urgency = iota
	due
	critical
)

func (s source) urgencyOf(c *x509.Certificate, now time.Time) urgency {
	left, lifetime := c.NotAfter.Sub(now), c.NotAfter.Sub(c.NotBefore)
	period := min(notice, lifetime/noticeDivisor)
	if s.managed {
		period = managedNotice
	}
	switch {
	case left > period:
		return healthy
	case left <= min(urgentNotice, lifetime/urgentDivisor) && s.dependsOn(c):
		return critical
	case left < -notice && !s.forClients:
		// The node has done without this CA for a month. That proves nothing on a port: Java ignores the dates of
		// a trust anchor, so its clients may have worked until a migration.
		return healthy
	}
	return due
}

// dependsOn reports whether c is certainly in use, and no trusted certificate will take its place.
func (s source) dependsOn(c *x509.Certificate) bool {
	later := slices.DeleteFunc(slices.Clone(s.Trusted), func(other *x509.Certificate) bool { return !other.NotAfter.After(c.NotAfter) })
	renews := func(other *x509.Certificate) bool { return tlsfiles.SameAuthority(other, c) }
	switch {
	case slices.ContainsFunc(s.Own, c.Equal):
		return true // the node presents it
	case len(later) == 0:
		return true // after it, the node trusts nobody
	case tlsfiles.HasVerifiedClient(c) && !slices.ContainsFunc(later, renews):
		return true // those clients will be locked out
	}
	return s.isIssuer(c) && !slices.ContainsFunc(later, s.isIssuer)
}

func (s source) isIssuer(ca *x509.Certificate) bool {
	return slices.ContainsFunc(s.Own, func(own *x509.Certificate) bool {
		return bytes.Equal(own.RawIssuer, ca.RawSubject) && own.CheckSignatureFrom(ca) == nil
	})
}

// expiring is a certificate within its notice period.
type expiring struct {
	*x509.Certificate
	users     []string // names of sources
	remedy    string
	needed    bool // see source.dependsOn
	presented bool // it identifies this node, so connections fail once it has expired
}

// Findings describes the certificates that expire soon or have expired, each once, with the remedy.
// outages are those that the node presents although they have expired.
func (m *ExpiryMonitor) Findings() (warnings, outages []string) {
	now := m.Clock.Now()
	for _, e := range expiringAt(now, m.sources()) {
		expired, tense := now.After(e.NotAfter), "expires"
		if expired {
			tense = "expired"
		}
		text := fmt.Sprintf("certificate %q (%s) %s at %s. %s",
			e.Subject, strings.Join(e.users, ", "), tense, e.NotAfter.UTC().Format(time.RFC3339), e.remedy)
		if !e.needed {
			text += ". If nothing uses it, remove it instead"
		}
		if expired && e.presented {
			outages = append(outages, text)
		} else {
			warnings = append(warnings, text)
		}
	}
	return warnings, outages
}

func expiringAt(now time.Time, sources []source) (out []expiring) {
	for _, s := range sources {
		for _, c := range s.all() {
			if s.urgencyOf(c, now) == healthy {
				continue
			}
			i := slices.IndexFunc(out, func(e expiring) bool { return e.Equal(c) && e.remedy == s.remedy })
			if i < 0 {
				i, out = len(out), append(out, expiring{Certificate: c, remedy: s.remedy})
			}
			out[i].users = append(out[i].users, s.name)
			out[i].needed = out[i].needed || s.dependsOn(c)
			out[i].presented = out[i].presented || len(s.Own) > 0 && c == s.Own[0]
		}
	}
	return out
}

// ClientCAs identifies the CAs with which the node's ports verify clients. A CA that is
// renewed with the same key keeps its identifier. Other certificates are left out, since a trust
// store often holds the node's own.
func (m *ExpiryMonitor) ClientCAs() (out []string) {
	for _, s := range *m.reloaded.Load() {
		for _, c := range s.Trusted {
			if s.forClients && c.IsCA {
				out = append(out, fmt.Sprintf("%s (key %.4x)", c.Subject, sha256.Sum256(c.RawSubjectPublicKeyInfo)))
			}
		}
	}
	return out
}

var descExpiry = prometheus.NewDesc("barnabas_certificate_expiry_timestamp_seconds",
	"Unix time at which a certificate expires that this node presents or trusts. "+
		"The fingerprint is the start of its SHA-256 digest.",
	[]string{"source", "subject", "fingerprint"}, nil)

var descUrgency = prometheus.NewDesc("barnabas_certificate_expiry_urgency",
	"1 if a certificate has less than 30 days and a quarter of its lifetime left, "+
		"2 if the node depends on it and it has less than 7 days and a tenth left, and otherwise 0.",
	[]string{"source", "subject", "fingerprint"}, nil)

// Describe implements prometheus.Collector.
func (*ExpiryMonitor) Describe(ch chan<- *prometheus.Desc) {
	ch <- descExpiry
	ch <- descUrgency
}

// Collect implements prometheus.Collector.
func (m *ExpiryMonitor) Collect(ch chan<- prometheus.Metric) {
	now := m.Clock.Now()
	for _, s := range m.sources() {
		for _, c := range s.all() {
			subject := strings.ToValidUTF8(c.Subject.String(), "?")
			fingerprint := fmt.Sprintf("%.8x", sha256.Sum256(c.Raw))
			ch <- prometheus.MustNewConstMetric(descExpiry, prometheus.GaugeValue, float64(c.NotAfter.Unix()), s.name, subject, fingerprint)
			ch <- prometheus.MustNewConstMetric(descUrgency, prometheus.GaugeValue,
				float64(s.urgencyOf(c, now)), s.name, subject, fingerprint)
		}
	}
}
