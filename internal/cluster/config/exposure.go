package config

import (
	"cmp"
	"net"
	"slices"
	"strings"
)

// This file decides from the Kafka listeners whom the ZooKeeper and admin ports may serve without
// credentials. It resolves no names, so a host name and its address count as different hosts.

// Authenticates reports whether the listener rejects clients without credentials.
func (l Listener) Authenticates() bool {
	requiresCertificate := l.TLS != nil && l.TLS.ClientAuth == "required"
	return l.SASL != nil || requiresCertificate
}

// AuthenticatesEverywhere reports whether every Kafka listener rejects clients without credentials.
func (c Config) AuthenticatesEverywhere() bool {
	return !slices.ContainsFunc(c.Listeners, func(l Listener) bool { return !l.Authenticates() })
}

// AuthenticatesAt reports whether a client that reaches addr (host:port) may need credentials for Kafka:
// some listener authenticates, and none of the others is open to all who reach addr.
func (c Config) AuthenticatesAt(addr string) bool {
	host, _, _ := net.SplitHostPort(addr) // Parse has validated it
	isOpen := func(l Listener) bool { return !l.Authenticates() && reachableFrom(host, l.Host) }
	return slices.ContainsFunc(c.Listeners, Listener.Authenticates) && !slices.ContainsFunc(c.Listeners, isOpen)
}

// IsSecuredBroker reports whether this node has Kafka listeners, and their clients must authenticate at the ZooKeeper
// port's address. If that port is closed, its default address counts, because other nodes may serve it.
func (c Config) IsSecuredBroker() bool {
	if c.ControllerOnly || len(c.Listeners) == 0 {
		return false
	}
	return c.AuthenticatesAt(cmp.Or(c.ZooKeeperListen, c.Listeners[0].Address()))
}

// reachableFrom reports whether every client of a port bound to host also reaches one bound to other.
func reachableFrom(host, other string) bool {
	return isWildcard(other) || isLoopback(host) || strings.EqualFold(host, other)
}

func isLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// OnLoopback reports whether only this machine reaches a port bound to addr (host:port).
func OnLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && isLoopback(host)
}

// SetACLFollowsBrokers reports whether the default of zookeeper.set.acl depends on the listeners of
// other nodes, because this one has none.
func (c Config) SetACLFollowsBrokers() bool {
	isGiven := slices.ContainsFunc(c.Settings, func(s Setting) bool { return s.Name == setACL && s.Given })
	return c.ControllerOnly && !isGiven
}
