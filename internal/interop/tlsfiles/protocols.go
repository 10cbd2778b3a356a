package tlsfiles

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

// This file interprets ssl.enabled.protocols and ssl.cipher.suites. They can name every version and suite that
// crypto/tls implements, but an insecure one is offered only if they do.

var versions = map[string]uint16{
	"TLSv1":   tls.VersionTLS10,
	"TLSv1.1": tls.VersionTLS11,
	"TLSv1.2": tls.VersionTLS12,
	"TLSv1.3": tls.VersionTLS13,
}

var defaultProtocols = []string{"TLSv1.2", "TLSv1.3"}

// renegotiationSignal appears in Java's lists of suites, but is none. crypto/tls always understands it.
const renegotiationSignal = "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"

// Offer lists protocol versions or cipher suites by name.
type Offer struct {
	Enabled     []string
	Insecure    []string // those of Enabled that are off by default
	Unsupported []string // configured, but not implemented
}

// ProtocolOffer describes the effect of c.Protocols.
func (c Config) ProtocolOffer() (o Offer) {
	if len(c.Protocols) == 0 {
		return Offer{Enabled: slices.Clone(defaultProtocols)}
	}
	for _, name := range c.Protocols {
		if versions[name] == 0 {
			o.Unsupported = append(o.Unsupported, name)
			continue
		}
		o.Enabled = append(o.Enabled, name)
		if !slices.Contains(defaultProtocols, name) {
			o.Insecure = append(o.Insecure, name)
		}
	}
	return o
}

// CipherOffer describes the effect of c.Ciphers. The suites of TLS 1.3 are enabled regardless of it.
func (c Config) CipherOffer() (o Offer) {
	if len(c.Ciphers) == 0 {
		return Offer{Enabled: configurableSuites(tls.CipherSuites())}
	}
	for _, name := range c.Ciphers {
		if name == renegotiationSignal {
			continue
		}
		suite := suiteNamed(name)
		if suite == nil {
			o.Unsupported = append(o.Unsupported, name)
			continue
		}
		o.Enabled = append(o.Enabled, name)
		if suite.Insecure {
			o.Insecure = append(o.Insecure, name)
		}
	}
	return o
}

// InsecureCiphers lists the suites that are offered only if Config.Ciphers names them.
func InsecureCiphers() []string { return configurableSuites(tls.InsecureCipherSuites()) }

// configurableSuites leaves out those of TLS 1.3.
func configurableSuites(suites []*tls.CipherSuite) (names []string) {
	for _, s := range suites {
		if slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			names = append(names, s.Name)
		}
	}
	return names
}

// suiteNamed returns nil for an unsupported suite. Java's names begin with SSL_ for the suites that predate TLS,
// and on IBM's JVM for all.
func suiteNamed(name string) *tls.CipherSuite {
	if rest, isLegacy := strings.CutPrefix(name, "SSL_"); isLegacy {
		name = "TLS_" + rest
	}
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// enabledVersions is in ascending order.
func (c Config) enabledVersions() (enabled []uint16) {
	for _, name := range c.ProtocolOffer().Enabled {
		enabled = append(enabled, versions[name])
	}
	slices.Sort(enabled)
	return slices.Compact(enabled)
}

func (c Config) protocols() (lowest, highest uint16, err error) {
	enabled := c.enabledVersions()
	if len(enabled) == 0 {
		return 0, 0, fmt.Errorf("ssl.enabled.protocols: none of %q is supported: add TLSv1.2 or TLSv1.3", c.Protocols)
	}
	return enabled[0], enabled[len(enabled)-1], nil
}

// ciphers returns nil for the default suites of crypto/tls.
func (c Config) ciphers() (ids []uint16, err error) {
	if len(c.Ciphers) == 0 {
		return nil, nil
	}
	for _, name := range c.CipherOffer().Enabled {
		ids = append(ids, suiteNamed(name).ID)
	}
	if ids == nil {
		return nil, fmt.Errorf("ssl.cipher.suites: none of %q is supported: add a suite such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", c.Ciphers)
	}
	return ids, nil
}

// skipVersionGaps returns the configuration for one handshake. crypto/tls takes a range of versions, which for
// TLSv1 and TLSv1.2 would include TLSv1.1. If enabled has such a gap, the range is narrowed to the highest version
// that the client shares, or else to one that it lacks, so that it gets the usual alert.
func skipVersionGaps(c *tls.Config, enabled []uint16, hello *tls.ClientHelloInfo) *tls.Config {
	if len(enabled) == int(c.MaxVersion-c.MinVersion)+1 {
		return c
	}
	chosen := c.MaxVersion
	for _, version := range enabled {
		if slices.Contains(hello.SupportedVersions, version) {
			chosen = version
		}
	}
	narrowed := c.Clone()
	narrowed.MinVersion, narrowed.MaxVersion = chosen, chosen
	return narrowed
}
