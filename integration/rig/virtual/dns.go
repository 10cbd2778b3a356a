package virtual

import (
	"context"
	"net"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/machine"
)

// DNS describes a machine's name servers. The zero value is healthy.
type DNS struct {
	Delay time.Duration // of each lookup
	Fails bool          // after the delay
}

// SetDNS changes the machine's name servers. The change outlasts restarts.
func (m *Machine) SetDNS(d DNS) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dns = d
}

// SetName points a host name at the machine. Only the cluster port resolves such names.
func (m *Machine) SetName(host string) { m.world.names.Store(host, m.Addr.String()) }

var _ machine.Resolver = firewall{}

func (f firewall) LookupHost(ctx context.Context, host string) ([]string, error) {
	m := f.machine
	if host == "localhost" {
		return []string{m.Addr.String()}, nil
	}
	m.mu.Lock()
	dns := m.dns
	m.mu.Unlock()
	if !clock.Sleep(ctx, dns.Delay) || dns.Fails {
		return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
	}
	if ip, known := m.world.names.Load(host); known {
		return []string{ip.(string)}, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}
