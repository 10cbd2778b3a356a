package connect

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

// The default addresses name localhost, and stand for the node on this machine. That node may bind
// only its public address, and have a certificate only for its public name.
const localhost = "localhost"

// localNetwork dials localhost at the one address of this machine on which the port is open, if
// that is not the loopback address.
type localNetwork struct{ machine.Network }

func (n localNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr)
	text, isLocal := strings.CutPrefix(addr, localhost+":")
	port, badPort := strconv.ParseUint(text, 10, 16)
	if err == nil || !isLocal || badPort != nil {
		return conn, err
	}
	bound := boundAddresses(port)
	if len(bound) != 1 { // several nodes may share the machine
		return nil, err
	}
	// The admin port recognizes a local client by equal addresses at both ends.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: bound[0]}}
	return dialer.DialContext(ctx, "tcp", net.JoinHostPort(bound[0].String(), text))
}

// dialer connects with the account's TLS settings.
func (who Account) dialer(n machine.Network, timeout time.Duration) machine.DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(addr) // Dial reports a malformed address
		return machine.Dialer(n, timeout, tlsFor(host, who.TLS, machineNames))(ctx, network, addr)
	}
}

// tlsFor returns the TLS configuration for a host. The certificate of localhost may be valid for one
// of ownNames instead.
func tlsFor(host string, base *tls.Config, ownNames func() []string) *tls.Config {
	if host != localhost || base == nil || base.InsecureSkipVerify {
		return base
	}
	config := base.Clone()
	config.InsecureSkipVerify = true // VerifyConnection checks the chain and the name
	config.VerifyConnection = func(s tls.ConnectionState) error {
		leaf, intermediates := s.PeerCertificates[0], x509.NewCertPool()
		for _, c := range s.PeerCertificates[1:] {
			intermediates.AddCert(c)
		}
		options := x509.VerifyOptions{DNSName: localhost, Roots: base.RootCAs, Intermediates: intermediates}
		certifies := func(name string) bool { return leaf.VerifyHostname(name) == nil }
		if !certifies(localhost) && slices.ContainsFunc(ownNames(), certifies) {
			options.DNSName = ""
		}
		if _, err := leaf.Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return nil
	}
	return config
}

// lookupTimeout bounds the DNS queries of machineNames.
const lookupTimeout = 2 * time.Second

// machineNames returns this machine's host name, its addresses and their names. The names in a
// certificate are never resolved, because anyone can point a name at this machine.
func machineNames() (names []string) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	addresses, _ := net.InterfaceAddrs() // each failure only leaves fewer names
	for _, a := range addresses {
		if subnet, ok := a.(*net.IPNet); ok && subnet.IP.IsGlobalUnicast() {
			reverse, _ := net.DefaultResolver.LookupAddr(ctx, subnet.IP.String())
			names = append(append(names, subnet.IP.String()), reverse...)
		}
	}
	if name, err := os.Hostname(); err == nil {
		full, _ := net.DefaultResolver.LookupCNAME(ctx, name)
		names = append(names, name, full)
	}
	return names
}
