package certexpiry

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/barnabas-mq/barnabas/cluster/trust"
)

const (
	// notice is how long before its expiry a certificate is reported. The alert rules use it too.
	notice = 30 * 24 * time.Hour
	// managedNotice is the same for a certificate that the cluster renews with a third of its lifetime left.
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

// expiring is a certificate within its notice period.
type expiring struct {
	*x509.Certificate
	users     []string // names of sources
	remedy    string
	presented bool // it identifies this node, so connections fail once it has expired
}

// Findings describes the certificates that expire soon or have expired, each once, with the remedy.
// outages are those that the node presents although they have expired.
func (m *Monitor) Findings() (warnings, outages []string) {
	now := m.Clock.Now()
	for _, e := range expiringAt(now, m.sources()) {
		expired, tense := now.After(e.NotAfter), "expires"
		if expired {
			tense = "expired"
		}
		text := fmt.Sprintf("certificate %q (%s) %s at %s. %s", e.Subject, strings.Join(e.users, ", "), tense, e.NotAfter.UTC().Format(time.RFC3339), e.remedy)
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
		horizon := now.Add(notice)
		if s.managed {
			horizon = now.Add(managedNotice)
		}
		for _, c := range s.all() {
			if c.NotAfter.After(horizon) {
				continue
			}
			i := slices.IndexFunc(out, func(e expiring) bool { return e.Equal(c) && e.remedy == s.remedy })
			if i < 0 {
				i, out = len(out), append(out, expiring{Certificate: c, remedy: s.remedy})
			}
			out[i].users = append(out[i].users, s.name)
			out[i].presented = out[i].presented || len(s.Own) > 0 && c == s.Own[0]
		}
	}
	return out
}

// ClientCAs identifies the CAs with which the node's ports verify clients. A CA that is
// renewed with the same key keeps its identifier. Other certificates are left out, since a trust
// store often holds the node's own.
func (m *Monitor) ClientCAs() (out []string) {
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
	"Unix time at which a certificate expires that this node presents or trusts. The fingerprint is the start of its SHA-256 digest.", []string{"source", "subject", "fingerprint"}, nil)

// Describe implements prometheus.Collector.
func (*Monitor) Describe(ch chan<- *prometheus.Desc) { ch <- descExpiry }

// Collect implements prometheus.Collector.
func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	for _, s := range m.sources() {
		for _, c := range s.all() {
			subject, fingerprint := strings.ToValidUTF8(c.Subject.String(), "?"), fmt.Sprintf("%.8x", sha256.Sum256(c.Raw))
			ch <- prometheus.MustNewConstMetric(descExpiry, prometheus.GaugeValue, float64(c.NotAfter.Unix()), s.name, subject, fingerprint)
		}
	}
}
