package migrate

import (
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// splitAddress splits an address that has been validated.
func splitAddress(addr string) (host string, port int) {
	host, text, _ := net.SplitHostPort(addr)
	port, _ = strconv.Atoi(text)
	return host, port
}

func joinAddress(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

func resolve(ctx context.Context, host string) []net.IP {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // an unknown name matches nothing
	return ips
}

func overlap(a, b []net.IP) bool {
	return slices.ContainsFunc(a, func(ip net.IP) bool { return slices.ContainsFunc(b, ip.Equal) })
}

func sameHost(ctx context.Context, a, b string) bool {
	return a == b || overlap(resolve(ctx, a), resolve(ctx, b))
}

// isThisMachine reports whether host is an address of the machine that advertises own. Brokers that
// advertise different loopback addresses count as different machines.
func isThisMachine(ctx context.Context, host, own string) bool {
	addrs, _ := net.InterfaceAddrs()
	var local []net.IP
	for _, a := range addrs {
		if network, ok := a.(*net.IPNet); ok {
			local = append(local, network.IP)
		}
	}
	ips := resolve(ctx, host)
	name, _ := os.Hostname() // Debian gives it a loopback address
	if net.ParseIP(own).IsLoopback() && host != name {
		ips = slices.DeleteFunc(ips, net.IP.IsLoopback)
	}
	return overlap(ips, local) || slices.ContainsFunc(ips, net.IP.IsLoopback)
}

// onlyLocal reports whether a host name with these addresses is unknown, or an alias of localhost. The
// address 127.0.1.1 does not count, because Debian also gives it to names that other hosts can resolve.
func onlyLocal(ips []net.IP) bool {
	return !slices.ContainsFunc(ips, func(ip net.IP) bool {
		return !ip.Equal(net.IPv4(127, 0, 0, 1)) && !ip.Equal(net.IPv6loopback)
	})
}

// sourceAddress returns the IP address from which this host reaches a peer, or "". It sends nothing.
func sourceAddress(ctx context.Context, peer string) string {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "udp", peer)
	if err != nil {
		return ""
	}
	defer conn.Close()
	host, _ := splitAddress(conn.LocalAddr().String())
	return host
}

// endpointsOf parses a registration's LISTENER://host:port entries.
func endpointsOf(b kafkameta.Broker) (listeners []config.Listener) {
	for _, endpoint := range b.Endpoints {
		name, addr, _ := strings.Cut(endpoint, "://")
		if host, port := splitAddress(addr); host != "" {
			listeners = append(listeners, config.Listener{Name: name, Host: host, Port: port})
		}
	}
	return listeners
}
