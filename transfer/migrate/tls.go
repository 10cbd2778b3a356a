package migrate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/interop/tlsfiles"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// This file says which TLS clients of Kafka the node would lock out. Only the broker's stores and settings are
// known, and not what the clients present. Evidence of a lockout blocks, and a mere possibility is a warning.

const acceptLockoutFlag = "--accept-tls-lockout"

// shownDefects limits a finding, because a copy of a JDK's cacerts has dozens.
const shownDefects = 20

// blockTLSLockouts reports the listeners that would refuse clients because of their certificates. The plan must
// have its release.
func (pl *planner) blockTLSLockouts(in *inspection) {
	acceptedEarlier := pl.record.AcceptsTLSLockout && pl.record.Phase != rolledBack
	in.plan.AcceptsTLSLockout = pl.AcceptTLSLockout || acceptedEarlier
	report := func(remedy, format string, args ...any) {
		if in.plan.AcceptsTLSLockout {
			in.findings.warn(remedy, format, args...)
			return
		}
		in.findings.block(remedy+". If no client is affected, pass "+acceptLockoutFlag+" to `migrate check` and `migrate prepare`", format, args...)
	}
	for _, l := range tlsListeners(pl.Config) {
		// KIP-684 gave the key its effect on such listeners.
		kafkaIgnoresClientAuth := l.SASL != nil && in.plan.Release.Before("2.8")
		if kafkaIgnoresClientAuth && l.TLS.AsksForCertificates() {
			report("to keep that, pass "+listenerOverride(l, "ssl.client.auth", "none"),
				"listener %s would lock out clients without a trusted certificate, "+
					"but Kafka before 2.8 ignores ssl.client.auth on a SASL_SSL listener", l.Name)
			continue
		}
		defects, err := l.TLS.Defects(time.Now())
		if err != nil {
			in.findings.block("", "listener %s: %v", l.Name, err)
		} else if len(defects) > 0 {
			report("renew a CA's certificate with the same name and key, reissue the others and those of such clients "+
				"with SHA-256 and an RSA or EC key, and remove unused ones from the stores",
				"listener %s may lock out TLS clients, because Java accepts certificates like these in its stores and barnabas does not (%s)",
				l.Name, describeDefects(defects))
		}
	}
}

func describeDefects(defects []tlsfiles.Defect) string {
	var texts []string
	for _, d := range defects {
		texts = append(texts, fmt.Sprintf("certificate %q %s", d.Certificate.Subject, d.Reason))
	}
	return strings.Join(display.Shorten(texts, shownDefects), "; ")
}

func tlsListeners(c config.Config) []config.Listener {
	return slices.DeleteFunc(slices.Clone(c.Listeners), func(l config.Listener) bool { return l.TLS == nil })
}

// listenerOverride returns the flag that sets a key for one listener.
func listenerOverride(l config.Listener, key string, values ...string) string {
	return shell.Option("--override", config.ListenerKey(l.Name, key)+"="+strings.Join(values, ","))
}

// warnOfTLSChanges lists what each listener stops accepting. Kafka's JVM may have disabled some of it already.
func (f *Findings) warnOfTLSChanges(c config.Config, source kafkameta.Release) {
	for _, l := range tlsListeners(c) {
		f.warnOfEndingVersions(l, source)
		f.warnOfEndingSuites(l)
		if l.TLS.AsksForCertificates() {
			f.warn("inspect the clients' key stores with `keytool -list -v`, and reissue such certificates first",
				"listener %s will lock out clients whose own certificate has a DSA key (the default of older keytools), "+
					"or is signed with SHA-1, MD5 or DSA, which this host cannot see", l.Name)
		}
	}
}

const upgradeClients = "upgrade or reconfigure such clients, because barnabas cannot enable these"

func (f *Findings) warnOfEndingVersions(l config.Listener, source kafkameta.Release) {
	const ends = "listener %s will lock out clients that offer only these protocol versions (%s)"
	offer := l.TLS.ProtocolOffer()
	if len(offer.Unsupported) > 0 {
		f.warn(upgradeClients, ends, l.Name, strings.Join(offer.Unsupported, ", "))
	}
	// KIP-553 removed these from Kafka's default.
	obsolete := []string{"TLSv1", "TLSv1.1"}
	if len(l.TLS.Protocols) == 0 && source.Before("2.5") {
		f.warn("they are insecure; to keep them, pass "+listenerOverride(l, "ssl.enabled.protocols", slices.Concat(obsolete, offer.Enabled)...),
			ends, l.Name, strings.Join(obsolete, ", "))
	}
}

// unimplementedSuites describes the default suites of Java 7 and later that crypto/tls lacks.
const unimplementedSuites = "*_DHE_*, *_ECDH_*, *_CBC_SHA384, TLS_RSA_WITH_AES_256_CBC_SHA256, " +
	"TLS_ECDHE_ECDSA_WITH_3DES_EDE_CBC_SHA, SSL_RSA_WITH_RC4_128_MD5"

func (f *Findings) warnOfEndingSuites(l config.Listener) {
	const ends = "listener %s will lock out clients that offer only these cipher suites (%s)"
	offer := l.TLS.CipherOffer()
	if len(offer.Unsupported) > 0 {
		f.warn(upgradeClients, ends, l.Name, strings.Join(offer.Unsupported, ", "))
	}
	servesOnlyTLS13 := slices.Equal(l.TLS.ProtocolOffer().Enabled, []string{"TLSv1.3"})
	if len(l.TLS.Ciphers) > 0 || servesOnlyTLS13 {
		return
	}
	f.warn("they are insecure; to keep some, append them to the default list in "+listenerOverride(l, "ssl.cipher.suites", offer.Enabled...),
		ends+", as a JVM without elliptic curves does", l.Name, strings.Join(tlsfiles.InsecureCiphers(), ", "))
	f.warn(upgradeClients, ends, l.Name, unimplementedSuites)
}
