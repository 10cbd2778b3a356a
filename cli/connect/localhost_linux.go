package connect

import (
	"net"
	"slices"

	"github.com/prometheus/procfs"
)

// tcpListen is the state of a listening socket in /proc/net/tcp.
const tcpListen = 10

// boundAddresses returns the specific addresses on which this machine listens at a TCP port.
func boundAddresses(port uint64) (bound []net.IP) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil
	}
	//lint:ignore SA1019 netlink would be faster, but this runs only after a failed connection
	v4, _ := proc.NetTCP() // either protocol may be disabled
	//lint:ignore SA1019 as above
	v6, _ := proc.NetTCP6()
	for _, socket := range append(v4, v6...) {
		matches := socket.St == tcpListen && socket.LocalPort == port && !socket.LocalAddr.IsUnspecified()
		if matches && !slices.ContainsFunc(bound, socket.LocalAddr.Equal) { // the table can change while it is read
			bound = append(bound, socket.LocalAddr)
		}
	}
	return bound
}
