//go:build !linux

package connect

import "net"

// boundAddresses is known only on Linux. Elsewhere, localhost means the loopback address.
func boundAddresses(uint64) []net.IP { return nil }
